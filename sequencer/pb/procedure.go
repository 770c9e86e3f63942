package pb

import (
	"fmt"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// Procedure returns the path of the RPC for a field of [Request], such as
// "/lkactor.v1.LockService/Acquire". It panics if no RPC takes the field's type.
func Procedure(op protoreflect.FieldDescriptor) string {
	for _, file := range []protoreflect.FileDescriptor{File_lkactor_v1_lock_proto, File_lkactor_v1_admin_proto} {
		service := file.Services().Get(0)
		for i := range service.Methods().Len() {
			if method := service.Methods().Get(i); method.Input() == op.Message() {
				return "/" + string(service.FullName()) + "/" + string(method.Name())
			}
		}
	}
	panic(fmt.Sprintf("pb: no RPC for %s", op.FullName()))
}
