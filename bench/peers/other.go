//go:build !linux

// Peers compares lkactor with etcd. It runs only on Linux.
package main

import "log"

func main() { log.Fatal("these benchmarks run only on Linux") }
