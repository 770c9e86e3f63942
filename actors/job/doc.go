// Package job runs the tasks of a Proto.Actor scheduler under locks. Use it if an actor starts the
// work, because an actor must not block. Anywhere else, call [client.Client.Run], or
// [client.Client.WithLock] for one lock. All three wait, start over and fail in the same way.
//
// A job is a child actor, created by [Props]. It acquires the locks of a [Task], does the work,
// releases the locks and sends [Done] to its parent:
//
//	case *actor.Started:
//		pid := ctx.Spawn(job.Props(s.client, task))
//		s.running[pid] = task
//	case *job.Done:
//		s.record(s.running[msg.PID], msg.Err)
//		delete(s.running, msg.PID)
//
// The work is either a function, or an actor that lives only while the locks are held.
//
// The job's session lives in the job's process, so a process that freezes stops sending keepalives
// and loses its locks. The engine may be embedded, behind a server, or reached through
// Proto.Actor's remote package with [NewTransport]: only the [client.Client] differs.
//
// # Supervising jobs
//
// No supervisor repeats a job that has panicked, because its work may already have committed. The
// supervisor sees the panic only after the parent has handled Done. Each job fails only once, so a
// limit on restarts has no effect. An all-for-one strategy still stops or restarts the other jobs,
// and a restart repeats any work that it interrupts.
//
// When a parent restarts, its old jobs are stopped, but their Done messages may still arrive. Don't
// mistake them for new results. Don't let the scheduler panic during Stopping or Stopped, because
// Proto.Actor may then never finish stopping it.
//
// # Warnings
//
// A job logs a warning to the logger of its actor system in these cases:
//
//   - It has been a deadlock victim ten times in a row. Run fewer jobs concurrently.
//   - It begins to wait for a quota, which is logged at most every 10 minutes. Raise the quota, or
//     let the jobs wait.
//   - It is still running 10 s after a stop or a lost lease. Make the work end, because it may be
//     blocking other jobs.
//
// # Panics in an actor
//
// The remaining sections concern work that is an actor. "The actor" is the one that [Task.Actor]
// describes, and g is its group of leases.
//
// To survive a child's panic, give its parent a supervisor strategy, even
// [actor.DefaultSupervisorStrategy]. A child that panics while it stops still fails the task,
// because it may have lost data. So does a routee, because a router accepts no strategy. Recover in
// the routee's Receive instead. A nested job needs no strategy, because it reports its panic to its
// parent in Done.
//
// If g.Context() is done, stop the actor instead of panicking. By then, a stop does not count as
// success. A panic would fail the task, so a deadlock victim would not start over.
//
// After a restart, a deadlock or the reuse of a job's name, the new actor has the old actor's PID,
// and gets its late responses. To ignore them, ask with RequestFuture and ReenterAfter, or put a
// random ID in each actor's requests. Cancel timers in Stopping.
//
// # Stopping an actor
//
// Clean up in Stopping, and not in a continuation. Once the actor or a descendant has begun to
// stop, its continuations from ReenterAfter are skipped, because they could run after the locks
// have passed on.
//
// In Stopping, save under g.Lease(name).Context(). Unlike g.Context(), it is not canceled when the
// job is stopped, so add a timeout. It is canceled if the lease is lost, as after a revocation, a
// deadlock or [client.Client.Close], so also save while you work. Stopping follows a panic too, so
// don't save half-updated state. Skip the save if g.Lease(name) is nil, which means that the job
// has not acquired that lock or has released it.
//
// Don't spawn after Stopping. The job refuses, because nothing would stop the new child. SpawnNamed
// returns an error. Spawn cannot, so it panics, and the rest of the handler does not run. That
// fails a task that would otherwise have succeeded, because part of its work is missing.
//
// Collect the children's last reports until Stopped. An actor that has had children receives
// Stopped after them, and after the messages that are in its mailbox by then. That backlog must not
// keep it working without its locks or long after a stop. So the backlog is dropped if a lease is
// lost or the task has failed, and after 10 s if the job was stopped.
//
// # An actor that stops itself
//
// To collect every report of its children, stop the actor in its last child's Terminated. To reject
// bad data, panic instead of stopping, because a failed task handles no more messages.
//
// After ctx.Stop(ctx.Self()), the job normally drops the messages that are waiting in the mailbox,
// because the actor may have skipped a step on which they depend, as a commit depends on a
// validation. But a message may be a child's last report, whose loss would let the job succeed with
// incomplete results. The outcome therefore depends on when the actor stops itself:
//
//   - For an ordinary message, after all its children's Terminated: the waiting messages are
//     dropped, because the actor has seen every report.
//   - For an ordinary message, once g.Context() is done: they are dropped, because the job cannot
//     succeed. The reports that its stopping children send are still handled.
//   - While it has children, and g.Context() is not done: they are handled, because the children's
//     reports are among them.
//   - In Terminated or a continuation, if it has had children: they are handled, because those
//     calls can overtake a report.
//
// A stop through System.Root bypasses the actor's context and counts as a stop from outside, so an
// actor that has had children then handles its waiting messages.
//
// # Messages, middleware and persistence
//
// Middleware, persistence and routers work as usual, with these exceptions:
//
//   - Forward ignores Started, Restarting, Stopping, Stopped and Terminated, because they concern
//     only the actor that received them. A forwarded Stopping would silence a running actor.
//   - A message to the job never reaches the actor. The job forwards it to the scheduler, so a
//     scheduler that forwards messages to all of ctx.Children() loops forever. Include ctx.Self()
//     in a report if the scheduler needs to reach the actor.
//   - Do the work in Receive, because a late restart of a stopped actor still calls its producer
//     and middleware.
//   - Call next in every context decorator and middleware, or the job cannot tell that an actor has
//     stopped. If an actor uses ctx.(myContext), its decorator must return myContext{next(ctx)}.
//   - Don't let middleware or OnInit panic, or OnInit send to its own actor. Proto.Actor can leave
//     the actor half built, which can crash the program. The job may also keep its locks, or
//     release them too early.
//   - Use a logger that cannot block. Proto.Actor logs a panic before it notifies the job, which
//     keeps its locks until then.
//   - For persistence, spawn the job and its ancestors with SpawnNamed. Proto.Actor stores an
//     actor's state under its ID, so the ID must not change between runs. The ID consists of the
//     names that you passed to SpawnNamed, followed by "/actor". Wait for the job's Terminated
//     before you reuse a name.
package job
