//go:build integration

package job_test

func init() {
	defaultSeeds = 300
	endingStride = 1
}
