package client_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"
	"unicode"

	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestTextFromAFalseServerReachesNoJobOrTerminal(t *testing.T) {
	const forged = "/../$(id)\x1b[2J\nforged"
	for name, forge := range map[string]func(*pb.Response) error{
		"session ID": func(resp *pb.Response) error {
			if opened := resp.GetOpenSession(); opened != nil {
				opened.SessionId = forged
			}
			return nil
		},
		"lock": func(resp *pb.Response) error {
			if l := resp.GetAcquire().GetLease(); l != nil {
				l.Lock = forged
			}
			return nil
		},
		"rejection": func(resp *pb.Response) error {
			resp.Result = pb.Errorf(pb.Reason_REASON_INVALID_ARGUMENT, forged).Response().Result
			return nil
		},
		"failure": func(*pb.Response) error { return errors.New(forged) },
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, engine *actors.Engine, _ *client.Client) {
				c := newClient(t, func(ctx context.Context, req *pb.Request) (*pb.Response, error) {
					if req.GetAcquire().GetSessionId() == forged {
						t.Error("the client has accepted the session ID")
					}
					resp, err := transportOf(engine).RoundTrip(ctx, req)
					if err != nil {
						return nil, err
					}
					resp = proto.CloneOf(resp)
					return resp, forge(resp)
				})
				err := run(timeout(t, time.Second), c, claims("L"), noWork)
				wantMessage(t, err, "forged")
				if err != nil && strings.ContainsFunc(err.Error(), unicode.IsControl) {
					t.Errorf("the error is unsafe to print: %q", err)
				}
			})
		})
	}
}
