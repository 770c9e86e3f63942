//go:build integration

package durable

import "time"

// With the integration tag, the randomized tests run for much longer.
func init() {
	*chaosDuration = 20 * time.Minute
	*kills = 30
	repetitions = 40
}
