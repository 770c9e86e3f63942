package job

import "github.com/asynkron/protoactor-go/ctxext"

// All tests run with IDs beyond the initial size of a context's table, as they would be in a
// program whose other packages use extensions too.
func init() {
	restartStateID = ctxext.NextContextExtensionID()
	paddingID = ctxext.NextContextExtensionID()
}
