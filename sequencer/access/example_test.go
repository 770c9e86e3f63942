package access_test

import (
	"fmt"

	"github.com/leasekeeper/lkactor/sequencer/access"
)

func ExampleUser_Has() {
	etl := &access.User{Name: "etl", Roles: map[string]access.Role{"": access.RoleViewer, "exports/": access.RoleUser}}
	fmt.Println(etl.Has(access.RoleUser, "exports/daily"))
	fmt.Println(etl.Has(access.RoleUser, "billing/run"))
	// Output:
	// true
	// false
}
