// Package randomlog supports lkactor's own tests by generating reproducible random logs and
// shrinking the ones that fail. [Log] generates a plain log (see package plain), and [Commands]
// generates the commands of a live engine. The package is plumbing, with no compatibility promise.
//
// Uniformly random requests would mostly be rejected. The generators therefore run each log through
// the reference model as they build it, and usually aim the next request at an existing lease,
// waiter or deadline. A profile sets the population and the mix of requests.
package randomlog
