//go:build linux

package main

import (
	"errors"
	"fmt"
	"log"
	"os"
	"runtime"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/leasekeeper/lkactor/bench/internal/harness"
)

// A slowDisk delays every fsync and fdatasync of the processes that it starts.
//
// The processes inherit a seccomp filter, which suspends these two calls until this program lets
// them continue; see seccomp_unotify(2). It needs no privileges, and other calls never leave the
// kernel. strace can inject delays too, but even with --seccomp-bpf it stops each thread at every
// system call until that thread's first sync.
type slowDisk struct {
	delay  time.Duration
	closed chan struct{}
	procs  int // GOMAXPROCS before the disk was started

	syncs  atomic.Int64
	waited atomic.Int64 // in nanoseconds, by all syncs together
}

// startOnSlowDisk starts the members. The caller must close the result, which kills them.
func startOnSlowDisk(members []*harness.Member, delay time.Duration) (*slowDisk, error) {
	d := &slowDisk{delay: delay, closed: make(chan struct{}), procs: runtime.GOMAXPROCS(0)}
	// A goroutine in a system call keeps its processor for up to 10 ms, during which another sync
	// could not even begin its delay. A member may sync two files concurrently, and serve blocks
	// too.
	runtime.GOMAXPROCS(d.procs + 2*len(members) + 1)
	started := make(chan error)
	go func() {
		// The filter cannot be removed, so the thread stays locked and ends with this goroutine.
		runtime.LockOSThread()
		started <- d.start(members)
		<-d.closed // the members are killed when their parent thread ends
	}()
	if err := <-started; err != nil {
		d.close()
		return nil, err
	}
	return d, nil
}

func (d *slowDisk) close() {
	close(d.closed)
	runtime.GOMAXPROCS(d.procs)
}

// String describes the delays so far.
func (d *slowDisk) String() string {
	syncs := d.syncs.Load()
	mean := time.Duration(d.waited.Load() / max(syncs, 1))
	return fmt.Sprintf("%d syncs delayed by %v on average", syncs, mean.Round(10*time.Microsecond))
}

// start starts the members as children of the calling thread, which must be locked.
func (d *slowDisk) start(members []*harness.Member) error {
	listener, err := interceptSyncs()
	if err != nil {
		return fmt.Errorf("slow disks need Linux 5.19 or later, with seccomp user notifications: %w", err)
	}
	go d.serve(listener)
	for _, m := range members {
		if err := m.Start(); err != nil {
			return err
		}
	}
	return nil
}

// interceptSyncs installs the filter on the calling thread, and returns the file that receives its
// notifications.
func interceptSyncs() (*os.File, error) {
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return nil, os.NewSyscallError("prctl", err)
	}
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the system call
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_FSYNC, Jt: 2},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_FDATASYNC, Jt: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	program := &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER |
		unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV | // or a signal would restart the delay
		unix.SECCOMP_FILTER_FLAG_SPEC_ALLOW // or some kernels would slow down the processor
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(program)))
	if errno != 0 {
		return nil, os.NewSyscallError("seccomp", errno)
	}
	return os.NewFile(fd, "seccomp"), nil
}

// A notification is the kernel's struct seccomp_notif.
type notification struct {
	id uint64
	_  [72]byte
}

// A response is the kernel's struct seccomp_notif_resp.
type response struct {
	id    uint64
	_     [12]byte
	flags uint32
}

// serve delays syncs until no process uses the filter. After it returns, syncs fail.
func (d *slowDisk) serve(listener *os.File) {
	defer listener.Close()
	for {
		var n notification
		events := []unix.PollFd{{Fd: int32(listener.Fd()), Events: unix.POLLIN}}
		_, err := unix.Poll(events, -1)
		if events[0].Revents&unix.POLLHUP != 0 {
			return
		}
		if err == nil {
			err = ioctl(listener, unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&n))
		}
		if errors.Is(err, unix.EINTR) || errors.Is(err, unix.ENOENT) {
			continue // a signal has interrupted this thread or the sync
		}
		if err != nil {
			log.Printf("slow disk: %v", err)
			return
		}
		go d.resumeLater(listener, n.id)
	}
}

func (d *slowDisk) resumeLater(listener *os.File, id uint64) {
	start := time.Now()
	// time.Sleep can be a millisecond late in an idle program.
	left := unix.NsecToTimespec(d.delay.Nanoseconds())
	for errors.Is(unix.Nanosleep(&left, &left), unix.EINTR) {
	}
	d.waited.Add(int64(time.Since(start)))
	d.syncs.Add(1)

	r := response{id: id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
	// Any other error means that the process has been killed.
	for errors.Is(ioctl(listener, unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&r)), unix.EINTR) {
	}
}

func ioctl(f *os.File, request uintptr, arg unsafe.Pointer) error {
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), request, uintptr(arg))
	if errno != 0 {
		return os.NewSyscallError("ioctl", errno)
	}
	return nil
}
