//go:build !linux

package account

import (
	"errors"
	"net"
)

func probe(net.Addr) error { return errors.ErrUnsupported }

func peerOwner(net.Conn) (uid int, err error) { return 0, errors.ErrUnsupported }

func sharesIDWithUnmapped() bool { return false }
