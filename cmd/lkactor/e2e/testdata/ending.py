"""The Python job of TestEndingsInPython. It prints what its work learns, and what leaves its block."""

import argparse
import sys
import time
from contextlib import ExitStack

import lkactor


def follow_input(lease: lkactor.Lease) -> None:
    """Return at the end of the input. A line is the request to wait for the loss of the lease."""
    for _ in sys.stdin:
        lease.lost.wait()
        print("lost")


def work(lease: lkactor.Lease, ending: str) -> None:
    try:
        print("working")
        while ending == "stop,fails":
            time.sleep(0.1)  # a blocking call could miss a signal that arrives just before it
    except KeyboardInterrupt:
        print("stopping")
        follow_input(lease)
        raise
    follow_input(lease)
    if ending == "fails":
        raise ValueError("the work failed")
    if ending == "exit(0)":
        sys.exit(0)


def run(args: argparse.Namespace) -> None:
    client = lkactor.Client(args.server, name=args.name, ttl=args.ttl)
    with ExitStack() as stack:
        owner = stack.enter_context(client.session()) if args.block == "session" else client
        with owner.lock(args.name, timeout=args.timeout, latest=args.latest, once=args.once) as lease:
            work(lease, args.work)


def main() -> None:
    parser = argparse.ArgumentParser()
    for flag in "--server", "--name", "--block", "--work", "--once":
        parser.add_argument(flag)
    parser.add_argument("--ttl", type=float)
    parser.add_argument("--timeout", type=float)
    parser.add_argument("--latest", type=int)
    try:
        run(parser.parse_args())
    except SystemExit as e:
        print(f"raised SystemExit({e.code})")
    except BaseException as e:  # noqa: BLE001 - the test compares whatever leaves the block
        print("raised", type(e).__name__)
        if isinstance(e, lkactor.Error):
            print("started:", e.started)
    else:
        print("raised None")


main()
