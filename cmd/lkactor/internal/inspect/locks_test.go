package inspect

import (
	"context"
	"testing"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A listRecorder is a service without locks that keeps the last ListLocks request.
type listRecorder struct{ last *pb.ListLocksRequest }

func (r *listRecorder) RoundTrip(_ context.Context, req *pb.Request) (*pb.Response, error) {
	r.last = req.GetListLocks()
	return &pb.Response{Result: &pb.Response_ListLocks{ListLocks: new(pb.ListLocksResponse)}}, nil
}

func TestServiceFiltersContendedLocks(t *testing.T) {
	service := new(listRecorder)
	c := client.New(service)
	defer c.Close()
	_, err := cli.ListLocks(t.Context(), c, "", true)
	if err != nil || !service.last.GetContended() {
		t.Errorf("got request %v and error %v, want a request for contended locks", service.last, err)
	}
}
