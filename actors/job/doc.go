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
package job
