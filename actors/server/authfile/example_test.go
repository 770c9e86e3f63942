package authfile_test

import (
	"fmt"
	"log"
	"net/http/httptest"

	"github.com/leasekeeper/lkactor/actors/server"
	"github.com/leasekeeper/lkactor/actors/server/authfile"
)

func Example() {
	key, text, err := authfile.AddKey(nil, "etl", map[string]server.Role{"exports/": server.RoleUser})
	if err != nil {
		log.Fatal(err)
	}
	file, err := authfile.Parse(text)
	if err != nil {
		log.Fatal(err)
	}

	req := httptest.NewRequest("POST", "/", nil)
	req.Header.Set("Authorization", "Bearer "+key)
	user, err := file.Authenticate(req)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(user.Name, user.Roles)
	// Output: etl map[exports/:user]
}
