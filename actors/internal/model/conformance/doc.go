// Package conformance has lkactor's own tests that compare the engine with the simple model in
// package reference. They run the same logs through both. The engine runs once with plain function
// calls and once on actors. The package is plumbing, with no compatibility promise.
//
// The random logs are the same in every run. With the integration build tag, the tests run many
// more logs and check that they reach every special case of the rules. To try more or different
// ones:
//
//	go test ./actors/internal/model/conformance -scale 20 -seed 1000000
package conformance
