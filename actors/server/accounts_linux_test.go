package server

import (
	"errors"
	"io"
	"net"
	"net/http"
	"testing"
)

func TestClientThatHasGivenUpIsNotDenied(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	gone, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	_, err = io.WriteString(gone, "GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")
	if err := errors.Join(err, gone.Close()); err != nil {
		t.Fatal(err)
	}

	closed := make(chan struct{})
	srv := &http.Server{Handler: http.NotFoundHandler(), ConnState: func(_ net.Conn, state http.ConnState) {
		if state == http.StateClosed {
			close(closed)
		}
	}}
	RestrictAccounts(srv, nil, func(_ http.ResponseWriter, err error) { t.Errorf("denied: %v", err) })
	go srv.Serve(listener)
	defer srv.Close()
	<-closed
}
