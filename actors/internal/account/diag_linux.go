package account

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"

	"golang.org/x/sys/unix"
)

// This file asks the kernel about one TCP socket; see sock_diag(7). A request without NLM_F_DUMP is
// a lookup in a hash table, whereas a dump or /proc/net/tcp visits every socket.

const (
	// loopbackIndex is the index of the loopback interface in every network namespace. A lookup on
	// it finds both the sockets that are bound to it and those that are bound to no interface.
	loopbackIndex = 1
	// anyCookie is INET_DIAG_NOCOOKIE in both halves.
	anyCookie = 1<<64 - 1
)

// A socketID is the kernel's inet_diag_sockid. The local end comes first.
type socketID struct {
	Ports     [2][2]byte // big-endian
	Addresses [2][16]byte
	Interface uint32
	Cookie    uint64
}

// A diagRequest is a netlink message with an inet_diag_req_v2.
type diagRequest struct {
	Header           unix.NlMsghdr
	Family, Protocol uint8
	_                [6]byte // extensions, padding and the states to dump
	ID               socketID
}

// A diagResponse is a netlink message with an inet_diag_msg.
type diagResponse struct {
	Header     unix.NlMsghdr
	Errno      int32 // negated, and valid only if the type is NLMSG_ERROR
	ID         socketID
	_          [12]byte // a timer and the lengths of the queues
	UID, Inode uint32
}

// tcpOwner returns the account that owns the open TCP socket with these addresses. For a listener,
// remote is the zero value.
func tcpOwner(local, remote *net.TCPAddr) (uid int, err error) {
	request := newDiagRequest(local, remote)
	response, err := roundTrip(request)
	for _, errno := range []unix.Errno{unix.EMFILE, unix.ENFILE, unix.ENOMEM, unix.ENOBUFS} {
		if errors.Is(err, errno) {
			return 0, fmt.Errorf("%w: %w", errExhausted, err)
		}
	}
	if err != nil {
		return 0, err
	}
	// If no connection matches, the kernel returns a listener on the local port instead. A socket
	// that its process has closed has no inode, and can appear to be root's.
	if response.ID.Ports != request.ID.Ports || response.Inode == 0 {
		return 0, errNoOwner
	}
	return int(response.UID), nil
}

func newDiagRequest(local, remote *net.TCPAddr) *diagRequest {
	r := &diagRequest{
		Header:   unix.NlMsghdr{Type: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST},
		Family:   unix.AF_INET6,
		Protocol: unix.IPPROTO_TCP,
		ID:       socketID{Interface: loopbackIndex, Cookie: anyCookie},
	}
	r.Header.Len = uint32(binary.Size(r))
	if local.IP.To4() != nil {
		r.Family = unix.AF_INET // this also finds IPv6 sockets with IPv4-mapped addresses
	}
	for i, end := range []*net.TCPAddr{local, remote} {
		address := end.AddrPort()
		copy(r.ID.Addresses[i][:], address.Addr().Unmap().AsSlice())
		binary.BigEndian.PutUint16(r.ID.Ports[i][:], address.Port())
	}
	return r
}

// roundTrip never blocks, because the kernel queues its response before the write returns.
func roundTrip(request *diagRequest) (*diagResponse, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return nil, os.NewSyscallError("socket", err)
	}
	defer unix.Close(fd)

	data, err := binary.Append(nil, binary.NativeEndian, request)
	if err != nil {
		return nil, err
	}
	if _, err := unix.Write(fd, data); err != nil {
		return nil, os.NewSyscallError("write", err)
	}
	response := new(diagResponse)
	data = make([]byte, binary.Size(response)) // the kernel discards the attributes that follow
	if _, err := unix.Read(fd, data); err != nil {
		return nil, os.NewSyscallError("read", err)
	}
	if _, err := binary.Decode(data, binary.NativeEndian, response); err != nil {
		return nil, err
	}

	switch response.Header.Type {
	case unix.SOCK_DIAG_BY_FAMILY:
		return response, nil
	case unix.NLMSG_ERROR:
		return nil, os.NewSyscallError("sock_diag", unix.Errno(-response.Errno))
	}
	return nil, errNoOwner
}
