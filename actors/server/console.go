package server

import (
	"embed"
	"io/fs"
	"net/http"
	"strings"
)

// consoleFiles is the web console, an ordinary client of the JSON API. See docs/guides/console.md.
//
//go:embed console
var consoleFiles embed.FS

// consolePolicy allows only the console's own files, and makes the browser reject any attempt to
// parse a string as HTML.
const consolePolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; " +
	"require-trusted-types-for 'script'; trusted-types 'none'"

// loginCookie holds the API key of a console user. Scripts cannot read it, and browsers do not
// send it with cross-site requests.
const loginCookie = "lkactor_api_key"

func registerConsole(open, protected *http.ServeMux) {
	_ = fs.WalkDir(consoleFiles, "console", func(name string, entry fs.DirEntry, _ error) error {
		if name == "console/index.html" {
			open.Handle("GET /{$}", consoleFile(name))
		} else if !entry.IsDir() {
			open.Handle("GET /"+name, consoleFile(name))
		}
		return nil
	})
	protected.HandleFunc("POST /login", login)
	protected.HandleFunc("DELETE /login", logout)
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

// login stores the request's API key in a cookie.
func login(w http.ResponseWriter, r *http.Request) {
	key := strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
	secure := r.TLS != nil || strings.HasPrefix(r.Header.Get("Origin"), "https:") // a proxy may end TLS
	http.SetCookie(w, &http.Cookie{
		Name:     loginCookie,
		Value:    key,
		Path:     "/",
		HttpOnly: true,
		Secure:   secure,
		SameSite: http.SameSiteStrictMode,
	})
}

func logout(w http.ResponseWriter, _ *http.Request) {
	http.SetCookie(w, &http.Cookie{Name: loginCookie, Path: "/", MaxAge: -1})
}

// applyLoginCookie sets a missing Authorization header from the cookie.
func applyLoginCookie(r *http.Request) {
	cookie, err := r.Cookie(loginCookie)
	if err == nil && r.Header.Get("Authorization") == "" {
		r.Header.Set("Authorization", "Bearer "+cookie.Value)
	}
}
