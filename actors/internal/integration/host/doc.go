// Package host tests that importing lkactor does not break a program that has dependencies of its
// own. The tests download modules, and read files that the test cache cannot track:
//
//	go test -C actors/internal/integration -tags integration -count 1 ./host
package host
