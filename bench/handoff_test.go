package bench_test

import (
	"fmt"
	"iter"
	"sync"
	"testing"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
	"github.com/leasekeeper/lkactor/lockactor"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// handoffs are the ways to have a lock do its work. Each returns a function that makes it call
// work. The last two return at once, so the locks can work in parallel.
var handoffs = []struct {
	name  string
	start func(b *testing.B, system *actor.ActorSystem, work func()) (send func())
}{
	{"call", func(_ *testing.B, _ *actor.ActorSystem, work func()) func() { return work }},
	{"turns", func(b *testing.B, _ *actor.ActorSystem, work func()) func() {
		resume, stop := iter.Pull(func(pause func(struct{}) bool) {
			for work(); pause(struct{}{}); {
				work()
			}
		})
		b.Cleanup(stop)
		return func() { resume() }
	}},
	{"channel", func(b *testing.B, _ *actor.ActorSystem, work func()) func() {
		requests := make(chan struct{}, 1)
		b.Cleanup(func() { close(requests) })
		go func() {
			for range requests {
				work()
			}
		}()
		return func() { requests <- struct{}{} }
	}},
	{"mailbox", func(_ *testing.B, system *actor.ActorSystem, work func()) func() {
		pid := system.Root.Spawn(actor.PropsFromFunc(func(ctx actor.Context) {
			if _, ok := ctx.Message().(struct{}); ok {
				work()
			}
		}))
		return func() { system.Root.Send(pid, struct{}{}) }
	}},
}

// BenchmarkHandoff shows why only one lock actor works at a time. An op renews the lease of one of
// 512 locks. The renewals are independent, which is the best case for working in parallel. These
// are the medians of five runs on two cores:
//
//	   61 ns  a function call, without actors
//	  160 ns  a switch to the lock's goroutine and back, as in lkactor
//	  440 ns  a channel for each lock, with all locks working in parallel
//	2,600 ns  Proto.Actor's default mailboxes, likewise
func BenchmarkHandoff(b *testing.B) {
	const locks = 512
	for _, handoff := range handoffs {
		b.Run("through="+handoff.name, func(b *testing.B) {
			system := systemtest.New(b)
			var pending sync.WaitGroup
			sends := make([]func(), locks)
			for i := range sends {
				renew := heldLock(b, fmt.Sprint("L", i))
				sends[i] = handoff.start(b, system, func() { renew(); pending.Done() })
			}
			for b.Loop() {
				pending.Add(locks)
				for _, send := range sends {
					send()
				}
				pending.Wait()
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*locks), "ns/op")
		})
	}
}

// heldLock returns a function that renews the lease of a new lock.
func heldLock(b *testing.B, name string) (renew func()) {
	var lock lockactor.Lock
	var response lockactor.Response
	handle := func(command any) {
		if _, err := lock.Handle(command, &response); err != nil || !response.Result.OK {
			b.Errorf("%T has failed: %v", command, err)
		}
	}
	holder := &lease.ClientInfo{Name: "holder"}
	acquire := &lockactor.Acquire{Client: holder, Options: lease.Options{Mode: lease.Exclusive, TTL: 1}}
	handle(&lockactor.Load{State: lockactor.State{Name: name}, Then: acquire})
	command := &lockactor.Renew{Client: holder, Deadline: 1}
	return func() {
		command.Deadline++
		handle(command)
	}
}
