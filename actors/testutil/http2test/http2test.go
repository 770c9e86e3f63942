// Package http2test supports lkactor's own tests of its HTTP/2 servers. It is plumbing, with no
// compatibility promise.
package http2test

import (
	"io"
	"net"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

// UsesHeaderTable sends a request over conn, and reports whether the server has added a header of
// its response to the dynamic table of HPACK. The caller must close conn.
func UsesHeaderTable(conn net.Conn) (bool, error) {
	// In HPACK, these bytes refer to entries of the static table, and to the first dynamic entry.
	const methodGet, schemeHTTP, pathRoot, firstDynamic = 0x82, 0x86, 0x84, 0xbe
	go func() { // conn may be unbuffered; if a write fails, so does the read below
		_, _ = io.WriteString(conn, http2.ClientPreface)
		out := http2.NewFramer(conn, nil)
		_ = out.WriteSettings()
		_ = out.WriteHeaders(http2.HeadersFrameParam{
			StreamID: 1, BlockFragment: []byte{methodGet, schemeHTTP, pathRoot}, EndStream: true, EndHeaders: true,
		})
	}()

	in := http2.NewFramer(nil, conn)
	in.ReadMetaHeaders = hpack.NewDecoder(4096, nil)
	for {
		frame, err := in.ReadFrame()
		if err != nil {
			return false, err
		}
		if frame.Header().Type == http2.FrameHeaders {
			_, missing := in.ReadMetaHeaders.DecodeFull([]byte{firstDynamic})
			return missing == nil, nil
		}
	}
}
