// Package opaque lets a public type carry a value that only this module can reach.
//
// The type embeds a [Box] under an unexported alias, which adds no exported field or method to it.
// Another package of this module then gets the value from [Open]. Package opaque imports nothing,
// so it does not change what a program links.
package opaque

// A Box holds a value.
type Box[T any] struct{ value T }

// New returns a box that holds value.
func New[T any](value T) Box[T] { return Box[T]{value} }

func (b Box[T]) open() T { return b.value }

// A Carrier is a [Box], or a struct that embeds one.
type Carrier[T any] interface{ open() T }

// Open returns the value that c carries.
func Open[T any](c Carrier[T]) T { return c.open() }
