package server

import (
	"embed"
	"io/fs"
	"net/http"
)

// consoleFiles is the web console, an ordinary client of the JSON API. The times that it shows for
// waits and leases include outages of the service. Like the history, it cannot show the writes that
// a user's own database or object store has rejected.
//
//go:embed console
var consoleFiles embed.FS

// consolePolicy allows only the console's own files, and makes the browser reject any attempt to
// parse a string as HTML.
const consolePolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; " +
	"require-trusted-types-for 'script'; trusted-types 'none'"

func registerConsole(open *http.ServeMux) {
	_ = fs.WalkDir(consoleFiles, "console", func(name string, entry fs.DirEntry, _ error) error {
		if name == "console/index.html" {
			open.Handle("GET /{$}", consoleFile(name))
		} else if !entry.IsDir() {
			open.Handle("GET /"+name, consoleFile(name))
		}
		return nil
	})
}

func consoleFile(name string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Security-Policy", consolePolicy)
		w.Header().Set("X-Content-Type-Options", "nosniff")
		w.Header().Set("Cache-Control", "no-cache") // an upgrade must replace all files together
		r.Header.Del("Range")                       // many ranges would be expensive for an anonymous request
		http.ServeFileFS(w, r, consoleFiles, name)
	}
}
