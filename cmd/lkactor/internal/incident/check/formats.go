package check

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// This file parses the logs of Redis and PostgreSQL, for which guessing from the words would be
// misleading. Each parse method reports whether the entry is in that parser's format, even if the
// entry contains no event.

var (
	monitorLine = lazy(`\d\.\d+ \[(\d+) (\S+)\] (".*)`)
	monitorArg  = lazy(`"((?:[^"\\]|\\.)*)"`)
	wipes       = lazy(`^(flush|swapdb)`)
	// constantValues are stored by locks that do not record their owner.
	constantValues = wordSet("1 true lock locked yes x")
	// harmlessCommands do not change the keys that they name.
	harmlessCommands = wordSet("get mget exists ttl pttl type watch script publish subscribe blpop lpush " +
		"expire pexpire")
	// ttlUnits is indexed by command or by option of SET.
	ttlUnits = map[string]time.Duration{
		"ex": time.Second, "expire": time.Second, "px": time.Millisecond, "pexpire": time.Millisecond,
	}
)

// A redisParser parses the output of Redis MONITOR, which shows commands but not their results.
// The analysis infers whether a SET NX succeeded from the TTL and the deletions.
type redisParser struct {
	locks  map[string]bool      // the keys that are used as locks
	dbs    map[string]string    // by lock key: the database that used it first
	values map[[2]string]bool   // the lock keys and values that were passed to SET
	latest map[[2]string]string // by lock key and connection: the owner that tried last
	seen   map[string]time.Time // by client host: its latest command
	caller string               // the connection whose script is running
}

func (r *redisParser) parse(e *entry) ([]event, bool) {
	if !e.mentions(monitorMark) || !monitorLine.get().MatchString(e.Text) {
		return nil, false
	}
	match := monitorLine.get().FindStringSubmatch(e.Text)
	var args []string
	for _, arg := range monitorArg.get().FindAllStringSubmatch(match[3], -1) {
		args = append(args, arg[1])
	}
	db, inScript := match[1], match[2] == "lua"
	if !inScript {
		r.caller = match[2]
	}
	if host := hostOf(r.caller); e.time.After(r.seen[host]) {
		r.seen[host] = e.time
	}
	args = append(args, make([]string, max(0, 2-len(args)))...) // a command and a key
	events := r.command(strings.ToLower(args[0]), args[1], args[2:], inScript)
	for i := range events {
		ev := &events[i]
		ev.conn, r.dbs[ev.lock] = cmp.Or(r.caller, "lua"), cmp.Or(r.dbs[ev.lock], db)
		if ev.lock != "" && r.dbs[ev.lock] != db {
			ev.lock += " in db " + db
			ev.reason = "This key is also a lock in another database. The two do not exclude each other."
		}
	}
	return events, true
}

func hostOf(conn string) string { return conn[:strings.LastIndex(conn, ":")+1] }

func (r *redisParser) command(command, key string, args []string, inScript bool) []event {
	switch {
	case command == "eval", command == "evalsha":
		return r.script(args)
	case command == "del", command == "unlink", command == "getdel":
		var events []event
		for _, key := range append(args, key) {
			if owner := r.latest[[2]string{key, r.caller}]; owner != "" && !inScript {
				events = append(events, event{kind: used, lock: key, owner: owner, guessed: true})
			}
			if r.locks[key] {
				events = append(events, event{kind: released, lock: key})
			}
		}
		return events
	case len(args) == 0:
	case command == "setnx", command == "set" && slices.ContainsFunc(args[1:], isNX):
		return r.try(key, args)
	case ttlUnits[command] != 0 && r.locks[key]:
		return []event{{kind: renewed, lock: key, ttl: parseDuration(args[0], ttlUnits[command])}}
	}
	touchesLock := slices.ContainsFunc(append(args, key), func(arg string) bool { return r.locks[arg] })
	if !harmlessCommands.has(command) && (touchesLock || lockMention.get().MatchString(key) || wipes.get().MatchString(command)) {
		return []event{{reason: "This command may have taken or removed a lock."}}
	}
	return nil
}

// script handles the arguments of EVAL. Passing an owner's value along with a lock's key means
// that the owner is trying to release or extend the lock.
func (r *redisParser) script(args []string) (events []event) {
	for _, key := range args {
		isValue := func(arg string) bool { return r.values[[2]string{key, arg}] }
		if r.locks[key] && slices.ContainsFunc(args, isValue) {
			events = append(events, event{kind: used, lock: key, owner: args[slices.IndexFunc(args, isValue)]})
		}
	}
	return events
}

func isNX(arg string) bool { return strings.EqualFold(arg, "NX") }

func (r *redisParser) try(key string, args []string) []event {
	e := event{kind: tried, lock: key, owner: args[0]}
	if constantValues.has(strings.ToLower(e.owner)) {
		e.owner = r.caller
	}
	for i := 1; i+1 < len(args); i++ {
		if unit := ttlUnits[strings.ToLower(args[i])]; unit != 0 {
			e.ttl = parseDuration(args[i+1], unit)
		}
	}
	r.locks[key], r.values[[2]string{key, e.owner}] = true, true
	r.latest[[2]string{key, r.caller}] = e.owner
	return []event{e}
}

// A PostgreSQL lock wait of longWait or more is reported as a doubt.
const longWait = 10 * time.Second

var (
	postgresWait = lazy(
		`process (\d+) (still waiting for|acquired) \w+Lock on (.+?) after ([\d.]+) ms`)
	postgresHolders = lazy(`Process(?:es)? holding the lock: ([\d, ]*)\.`)
	postgresCycle   = lazy(`Process \d+ waits for \w+Lock on .*; blocked by process`)
	postgresContext = lazy(`\b(STATEMENT|CONTEXT|HINT|QUERY):  |\bLOG:  (statement:|execute |duration:)`)
	postgresFatal   = lazy(`\bFATAL:  terminating connection`)
)

// A postgresParser parses the messages of PostgreSQL's log_lock_waits.
type postgresParser struct {
	lock string // of the latest wait, which the following DETAIL line refers to
}

func (p *postgresParser) parse(e *entry) (events []event, ok bool) {
	if !e.mentions("process", ":  ") {
		return nil, false
	}
	if match := postgresWait.get().FindStringSubmatch(e.Text); match != nil {
		p.lock = match[3]
		kind := queued
		if match[2] == "acquired" {
			kind = held
		}
		events = append(events, event{kind: kind, lock: p.lock, owner: match[1]})
		if ms, _ := strconv.ParseFloat(match[4], 64); ms >= float64(longWait.Milliseconds()) {
			events[0].reason = fmt.Sprintf("Process %s waited %.0fs for a lock.", match[1], ms/1000)
		}
	}
	if match := postgresHolders.get().FindStringSubmatch(e.Text); match != nil {
		for pid := range strings.FieldsSeq(strings.ReplaceAll(match[1], ",", " ")) {
			events = append(events, event{kind: held, lock: cmp.Or(p.lock, unnamed), owner: pid})
		}
	}
	switch {
	case postgresCycle.get().MatchString(e.Text):
		events = append(events, event{kind: deadlocked})
	case postgresFatal.get().MatchString(e.Text):
		reason := "A session was terminated. Its client may not have noticed that it lost its locks."
		events = append(events, event{reason: reason})
	}
	return events, events != nil || postgresContext.get().MatchString(e.Text)
}
