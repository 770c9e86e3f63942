package peer

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"sync"

	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
)

// A certificate proves only a name, so a removed member is refused by its name, whatever ID it
// claims. But an operator may add a new member under that name, and a member that has missed the
// addition must be able to follow it. Such a member asks the others whether they know the sender.

const (
	// vouchPath takes a member in JSON. The request fails unless the table lists that member.
	vouchPath     = "/vouch"
	maxVouchBytes = 16 << 10
)

// checkNotRemoved returns an error if the sender has been removed, by its ID or by its name.
func (from Sender) checkNotRemoved(table *member.Table) error {
	if table.IsRemoved(from.ID) {
		return fmt.Errorf("member %q has been removed from the cluster; stop it, or restart it on a new directory "+
			"and add it again", from.Name)
	}
	if table.IsRemovedName(from.Name) && !from.vouched {
		return fmt.Errorf("a member named %q has been removed from the cluster, and no other member confirms that "+
			"this is a new one; if it is, start the members that are down", from.Name)
	}
	return nil
}

// isVouchedFor reports whether another member's table lists m.
func (s *Server) isVouchedFor(ctx context.Context, m member.Member) bool {
	body, _ := json.Marshal(m) // it has only strings and numbers
	var requests sync.WaitGroup
	defer requests.Wait()
	ctx, cancel := context.WithTimeout(ctx, s.dialer.Timeout())
	defer cancel()

	others := s.config.Members().Select(func(other member.Member) bool { return other.ID != s.config.Self.ID })
	answers := make(chan bool, len(others))
	for _, other := range others {
		requests.Go(func() {
			response, err := s.dialer.Post(ctx, other, vouchPath, bytes.NewReader(body))
			if err == nil {
				_ = response.Close()
			}
			answers <- err == nil
		})
	}
	for range others {
		if <-answers {
			return true
		}
	}
	return false
}

func (s *Server) serveVouch(_ http.ResponseWriter, r *http.Request, _ Sender) error {
	var m member.Member
	if err := json.NewDecoder(io.LimitReader(r.Body, maxVouchBytes)).Decode(&m); err != nil {
		return err
	}
	if known, ok := s.config.Members().Find(m.ID); !ok || known.Name != m.Name {
		return fmt.Errorf("%v is not a member of this cluster", m)
	}
	return nil
}
