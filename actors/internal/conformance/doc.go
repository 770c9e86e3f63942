// Package conformance tests the engine against the reference model, both inline and on actors. It
// contains only tests.
//
// The random logs are the same in every run. The integration build tag selects many more,
// and checks that they reach every special case of the rules. To try more or different ones:
//
//	go test ./actors/internal/conformance -scale 20 -seed 1000000
package conformance
