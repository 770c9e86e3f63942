package server

import (
	"crypto/sha256"
	_ "embed"
	"encoding/base64"
	"io"
	"net/http"
	"strings"
)

// consolePage is the web console, an ordinary client of the JSON API.
//
//go:embed console.html
var consolePage string

// loginCookie holds the API key of a console user. Scripts cannot read it, and browsers do not
// send it with cross-site requests.
const loginCookie = "lkactor_api_key"

func registerConsole(open, protected *http.ServeMux) {
	policy := "default-src 'none'; connect-src 'self'; frame-ancestors 'none'" +
		"; script-src " + inlineHash("script") + "; style-src " + inlineHash("style")
	open.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		w.Header().Set("Content-Security-Policy", policy)
		_, _ = io.WriteString(w, consolePage)
	})
	protected.HandleFunc("POST /login", login)
}

// login stores the request's API key in a cookie.
func login(w http.ResponseWriter, r *http.Request) {
	http.SetCookie(w, &http.Cookie{
		Name:     loginCookie,
		Value:    strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "),
		Path:     "/",
		HttpOnly: true,
		Secure:   r.TLS != nil || strings.HasPrefix(r.Header.Get("Origin"), "https:"), // a proxy may end TLS
		SameSite: http.SameSiteStrictMode,
	})
}

// applyLoginCookie sets a missing Authorization header from the cookie.
func applyLoginCookie(r *http.Request) {
	if cookie, err := r.Cookie(loginCookie); err == nil && r.Header.Get("Authorization") == "" {
		r.Header.Set("Authorization", "Bearer "+cookie.Value)
	}
}

// inlineHash returns the Content-Security-Policy source that allows the page's element with the
// given tag.
func inlineHash(tag string) string {
	_, text, _ := strings.Cut(consolePage, "<"+tag+">")
	text, _, _ = strings.Cut(text, "</"+tag+">")
	sum := sha256.Sum256([]byte(text))
	return "'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'"
}
