// Vet runs the analyzers of "go vet" on the packages that its arguments name.
//
// It reads the dependencies from their source, whereas "go vet" first compiles them all. That saves
// minutes for a build that nothing else needs, such as one for another platform.
package main

import (
	"golang.org/x/tools/go/analysis/multichecker"
	"golang.org/x/tools/go/analysis/suite/vet"
)

func main() { multichecker.Main(vet.Suite...) }
