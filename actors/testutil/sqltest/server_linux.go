package sqltest

import "syscall"

// killWithParent makes the kernel kill the child process when this process exits.
func killWithParent(attr *syscall.SysProcAttr) { attr.Pdeathsig = syscall.SIGKILL }
