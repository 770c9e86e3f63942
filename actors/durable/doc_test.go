package durable

import (
	"os"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// An upgrade of the etcd libraries can add a name that a program must avoid.
func TestDocListsBareProtobufNames(t *testing.T) {
	doc, err := os.ReadFile("doc.go")
	must(t, err)
	protoregistry.GlobalFiles.RangeFiles(func(file protoreflect.FileDescriptor) bool {
		isBare := !strings.Contains(file.Path(), "/")
		fromProtoActor := file.Package() == "actor"
		if isBare && !fromProtoActor && !strings.Contains(string(doc), " "+file.Path()) {
			t.Errorf("the package comment does not list %s", file.Path())
		}
		return true
	})
}
