package serve

import (
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/pprof"
	"time"

	"github.com/leasekeeper/lkactor/actors/server"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
)

// serveDebug serves pprof on a loopback address until the returned server is closed.
func serveDebug(address string, allAccounts bool, logger *slog.Logger) (*http.Server, error) {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return nil, cli.Exitf(cli.ExitUnavailable, "--debug-listen: %w", err)
	}

	mux := http.NewServeMux()
	mux.HandleFunc("/debug/pprof/", pprof.Index)
	mux.HandleFunc("/debug/pprof/cmdline", pprof.Cmdline)
	mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("/debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// Check the Host header, so that a web page cannot use DNS rebinding to read the lock names
		// in the profiles.
		if loopback, _ := cli.IsLoopback("Host", r.Host); !loopback {
			http.Error(w, "use localhost or a loopback address", http.StatusForbidden)
			return
		}
		mux.ServeHTTP(w, r)
	})

	debug := &http.Server{Handler: handler, ReadHeaderTimeout: 5 * time.Second}
	if !allAccounts { // the auth file does not apply to this port
		server.RestrictAccounts(debug, logger, func(w http.ResponseWriter, err error) {
			text := fmt.Sprintf("this port %v; start the server with --all-accounts to admit every local account", err)
			http.Error(w, text, http.StatusForbidden)
		})
	}
	go func() { _ = debug.Serve(listener) }()
	logger.Info("serving profiles", "url", fmt.Sprintf("http://%s/debug/pprof/", listener.Addr()))
	return debug, nil
}
