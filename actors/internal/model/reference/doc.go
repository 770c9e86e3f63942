// Package reference supports lkactor's own tests with an independent model of the rules in
// docs/reference/rules.md. [Service] runs plain logs and [Live] runs the commands of a live engine.
// The package is plumbing, with no compatibility promise.
//
// Both are written from the rules and favor obviousness over speed: they keep flat lists, scan them
// for every decision and rebuild the wait-for graph for every search. They share only the protobuf
// schema with the engine, so the two are unlikely to have the same bug. A bare rule number beside a
// statement names the rule that it transcribes, so that a reviewer can compare the two.
//
// The directory testdata/cases holds plain logs with hand-derived results; see [Cases].
package reference
