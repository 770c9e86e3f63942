//go:build integration

package store

func init() { bitStride = 1 }
