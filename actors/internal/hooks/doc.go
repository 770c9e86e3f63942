// Package hooks lets the packages under actors reach each other's unexported functions, which
// keeps those functions out of the public API.
//
// A public package sets its variables when it is initialized. They have type any, because this
// package cannot import the packages that import it. Each use asserts the type that the variable's
// comment gives.
package hooks
