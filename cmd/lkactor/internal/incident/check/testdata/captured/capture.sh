#!/usr/bin/env bash
# Regenerates the logs in this directory by running real programs, with and without a fault.
#
#   apt-get install python3-filelock python3-redis redis-server
#   ./capture.sh
#
# Redis uses a temporary directory, and listens on 127.0.0.1:$REDIS_PORT.
set -euo pipefail
out=$(cd "$(dirname "$0")" && pwd)
python=/usr/bin/python3 # the one that sees Debian's packages
export REDIS_PORT=${REDIS_PORT:-25379} TZ=UTC
work=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null || true; wait; rm -rf "$work"' EXIT
cd "$work"

retry() { for _ in {1..100}; do "$@" >/dev/null 2>&1 && return; sleep 0.2; done; return 1; }

# run_all COMMAND... runs the shell commands concurrently. They may fail.
run_all() {
	local pids=()
	for command; do eval "$command" & pids+=($!); done
	wait "${pids[@]}" || true
}

# filelock. The fault: a cleanup job deletes the lock file while it is held.
cat >worker.py <<'END'
import logging, sys, time
from filelock import FileLock
logging.basicConfig(level=logging.DEBUG, format="%(asctime)s %(process)d %(levelname)s %(name)s %(message)s")
time.sleep(float(sys.argv[1]))
with FileLock("cache.lock").acquire(poll_interval=0.3):
    logging.info("rebuilding the cache")
    time.sleep(1)
END
run_all "$python worker.py "{0,0.3,0.5} 2>&1 | cat >"$out/filelock-clean.log"
run_all "$python worker.py "{0,0.3} "sleep 0.6; rm cache.lock" 2>&1 | cat >"$out/filelock-deleted.log"

# redis-py's Lock, as MONITOR shows it. The fault: a job outlives its TTL instead of extending it.
cat >job.py <<'END'
import os, sys, time, redis
delay, seconds, extend = float(sys.argv[1]), float(sys.argv[2]), sys.argv[3] == "extend"
client = redis.Redis(port=int(os.environ["REDIS_PORT"]))
time.sleep(delay)
with client.lock("invoice", timeout=1, sleep=0.4) as lock:
    if extend:
        lock.extend(seconds)
    time.sleep(seconds)
    client.incr("invoices:sent")
END
redis-server --port "$REDIS_PORT" --bind 127.0.0.1 --save '' >/dev/null &
retry redis-cli -p "$REDIS_PORT" ping
monitor() {
	redis-cli -p "$REDIS_PORT" monitor >"$out/$1" &
	local pid=$!
	run_all "${@:2}" 2>/dev/null
	sleep 0.2
	kill $pid
}
monitor redis-clean.log "$python job.py "{0,0.3}" 1.8 extend"
monitor redis-overrun.log "$python job.py 0 1.8 no" "$python job.py 0.3 0.8 no"
