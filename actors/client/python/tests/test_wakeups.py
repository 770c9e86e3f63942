"""No wait needs the periodic checks for suspends and interrupts, and none is endless."""

import pytest
from harness import Job
from simulation import NEVER, about, simulated

import lkactor

# The job has no timers, so a missed wake-up makes it hang. It repeats its scenario, and in each
# round a thread that reaches one of a few lines lets the others run first. Every line has its turn.
RACES = """
    import asyncio, faulthandler, sys, threading, time, lkactor
    from lkactor import _clock, _loop, _native

    HOUR = 3600
    poll, block, spawn = _native._poll, _clock.Flag.block, _native.spawn
    _native._poll = lambda sockets, timeout: poll(sockets, timeout and HOUR)
    _clock.Flag.block = lambda flag, seconds: block(flag, seconds and HOUR)
    _clock.MAX_WAIT = HOUR
    time.clock_gettime = lambda _: 0
    _native.spawn = lambda target, *args: spawn(lambda: (sys.settrace(trace), target(*args)))

    FILES = (
        "_acquire.py", "_cleanup.py", "_clock.py", "_job.py", "_keepalive.py", "_lifecycle.py", "_loop.py",
        "_request.py", "_session.py", "_session_state.py", "_transport.py", "_watchdog.py",
    )
    ROUNDS = 50
    MAX_PAUSES = 6  # at one line
    lines, pauses_left = set(), {}

    def trace(frame, event, arg):
        if not frame.f_code.co_filename.endswith(FILES):
            return None
        line = frame.f_code.co_filename, frame.f_lineno
        lines.add(line)
        if event == "line" and pauses_left.get(line, 0) > 0:
            pauses_left[line] -= 1
            time.sleep(0.002)
        return trace

    client = lkactor.Client(ttl=HOUR)

    def short_block():
        with client.lock("a"):
            time.sleep(0.001)

    def shared_session():
        def work():
            with session.lock("b") as lease:
                entered.set()
                lease.lost.wait()
                lease.check()

        entered = threading.Event()
        with client.session() as session:
            with session.lock("a"):
                pass
            worker = threading.Thread(target=work)
            worker.start()
            entered.wait()
        worker.join()

    def task():
        async def main():
            async with client.lock("a"):
                pass

        asyncio.run(main())

    threading.excepthook = lambda hook: hook.exc_type is lkactor.LeaseLostError or print(hook)
    threading.settrace(trace)
    sys.settrace(trace)
    faulthandler.dump_traceback_later(60, exit=True)
    SCENARIO()
    reached = sorted(lines.copy())
    for i in range(ROUNDS):
        pauses_left = dict.fromkeys(reached[i::ROUNDS], MAX_PAUSES)
        SCENARIO()
    print(len(reached) > 200)
"""


@pytest.mark.parametrize("scenario", ["short_block", "shared_session", "task"])
def test_no_wake_up_is_missed(server, scenario):
    with Job(RACES.replace("SCENARIO", scenario)) as job:
        assert job.finish() == "True\n"


def test_end_of_a_session_wakes_its_waiter(sim):
    sim.busy.add("a")
    with sim.client().session() as session:
        sim.after(0.3, lambda: session._state.end(simulated._lease.CLOSED))
        pytest.raises(lkactor.SessionEndedError, session.lock("a").__enter__)
        assert sim.time == about(0.3)


@pytest.mark.parametrize(
    "call, error, seconds",
    [
        (lambda client, _: client.lock("a", timeout=1).__enter__(), lkactor.UnavailableError, 2),
        (lambda client, _: client.session().__enter__(), lkactor.UnavailableError, 2),
        (lambda client, _: client.read("a", "k"), lkactor.UnavailableError, 2),
        (lambda client, _: client.write("a", "k", "v", 1), lkactor.OutcomeUnknownError, 2 + 10),
        (lambda _, session: session.lock("a", timeout=1).__enter__(), lkactor.UnavailableError, 2 + 3),
    ],
)
def test_call_times_out_without_the_background_thread(sim, monkeypatch, call, error, seconds):
    def sleep(flag, seconds):
        sim.wait({}, seconds)

    client = sim.client(connect_timeout=2)
    with client.session() as session, monkeypatch.context() as stuck:
        sim._limit = NEVER
        stuck.setattr(simulated._clock.Flag, "block", sleep)
        pytest.raises(error, call, client, session)
        assert sim.time == about(seconds)
