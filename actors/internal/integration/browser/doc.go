// Package browser tests the console and the HTML output of "lkactor explain" in Chromium.
//
// The tests need chromium and axe-core, which .ci/run installs. They build the lkactor binary,
// which the test cache cannot track, so run them with -count 1:
//
//	go test -C actors/internal/integration -tags integration -count 1 ./browser
package browser
