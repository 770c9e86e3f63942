//go:build tools

package durable

// etcd's modules compile together only at the same minor version. Our go.mod raises the modules
// that the journal needs in every program that imports lkactor, even if it uses no journal. It must
// therefore raise etcd's client too, which Proto.Actor's etcd provider uses.
//
// No build includes this file. Its import keeps go mod tidy from removing that requirement.
import _ "go.etcd.io/etcd/client/v3"
