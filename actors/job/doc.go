// Package job runs Proto.Actor actors under locks.
//
// [Run] is all that most jobs need. It is a child actor that acquires the locks of a [Task], calls
// its function, releases the locks and sends [Done] to its parent:
//
//	case *actor.Started:
//		ctx.Spawn(actor.PropsFromProducer(job.Run(s.client, task)))
//	case *job.Done:
//		s.record(msg.Name, msg.Err)
//
// An actor that must handle other messages while it holds a lock is created by [Producer] instead.
// It sends [Acquire], [Renew], [Release] and [ReleaseAll] to an actor that owns its session, and
// receives [Granted], [Failed] and [Lost]. All messages are pointers.
//
// Either way, the session lives in the job's process, so a process that freezes stops sending
// keepalives and loses its locks. The engine may be embedded, behind a server, or reached through
// Proto.Actor's remote package with [NewTransport]: only the [client.Client] differs.
package job
