// Package unsupported is not for your programs: it is plumbing, with no compatibility promise, that
// the lkactor command and the benchmarks share with the libraries.
//
// It is not an internal package only because those programs are outside the actors folder. Any
// release may change or remove any part of it.
package unsupported
