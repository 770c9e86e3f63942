package pb

import "fmt"

// DescribeSize returns a clause that tells a job why its own limit does not apply, such as "an
// admin has paused the pool" (N16).
func DescribeSize(size uint32) string {
	if size == 0 {
		return "an admin has paused the pool"
	}
	return fmt.Sprintf("an admin has set the pool's size to %d", size)
}
