package slicemap_test

import (
	"fmt"

	"github.com/leasekeeper/lkactor/lockactor/slicemap"
)

func Example() {
	var tokens slicemap.Map[string, int]
	tokens.Add("warehouse", 7)
	*tokens.Get("warehouse") = 8
	fmt.Println(tokens.Len(), *tokens.At(0), tokens.Get("catalog"))
	// Output: 1 8 <nil>
}
