// Package serve implements "lkactor serve", and the commands that save, recreate and check its data
// directory: backup, restore and verify.
package serve
