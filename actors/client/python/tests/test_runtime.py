"""Flags, the background loop and the logger."""

import asyncio
import logging
import threading

import pytest
from harness import TIMEOUT, Job, background, eventually, token
from simulation import START, simulated

import lkactor
from lkactor._clock import Flag, in_loop
from lkactor._log import log


def test_flag_wakes_every_thread_and_subscriber():
    flag = Flag()
    calls = []
    threads = [background(flag.block, 2 * TIMEOUT) for _ in range(3)]
    with flag.calling(lambda: calls.append("left")):
        flag.subscribe(lambda: calls.append("early"))
    flag.set()
    flag.set()
    flag.subscribe(lambda: calls.append("late"))
    assert calls == ["early", "late"]
    for thread in threads:
        thread.result(TIMEOUT)


def test_callback_for_a_closed_loop_is_dropped():
    loop = asyncio.new_event_loop()
    loop.close()
    in_loop(loop, pytest.fail)()


def test_waiter_notices_a_suspend_within_a_second(sim, monkeypatch):
    waits = []
    monkeypatch.setattr(simulated._clock.Flag, "block", lambda _, seconds: waits.append(seconds))
    for deadline in 1000, 0.5, -1:
        simulated._clock.run(simulated._clock.wait_blocking(simulated._clock.Flag(), START + deadline))
    assert waits == [1, 0.5, 0]


def test_background_loop_survives_a_failing_task(sim, caplog):
    calls = []
    simulated._loop.post(lambda: 1 / 0)
    simulated._loop.post(lambda: calls.append(1))
    sim.run(0)
    assert calls == [1]
    assert "ZeroDivisionError" in caplog.text
    caplog.clear()


def test_busy_background_loop_still_serves_its_timers(sim):
    def spin():
        sim.time += 0.001
        if sim.time < 1:
            simulated._loop.post(spin)

    fired = []
    sim.after(0.1, lambda: fired.append(sim.time))
    simulated._loop.post(spin)
    sim.run(1)
    assert fired[0] < 0.15


def test_response_that_arrived_during_a_stall_is_handled_before_the_timers(sim, monkeypatch):
    async def receive():
        simulated._loop.watch(7, False, ready)
        await simulated._loop.wait_in_background(ready, START + 1)
        order.append("response")

    def stall(sockets, timeout):
        sim.time += 5
        return list(sockets)

    order = []
    ready = simulated._clock.Flag()
    sim.after(0.5, lambda: order.append("timer"))
    simulated._loop.start(receive)
    monkeypatch.setattr(sim, "wait", stall)
    sim.run(2)
    assert order == ["response", "timer"]


def test_blocked_log_handler_delays_nobody_and_keeps_the_newest_records(monkeypatch):
    class Blocked(logging.Handler):
        def emit(self, record):
            if record.levelno == logging.CRITICAL:  # sessions of other tests may log too
                messages.append(record.getMessage())
                resume.wait(TIMEOUT)

    messages = []
    resume = threading.Event()
    logger = logging.getLogger("lkactor")
    monkeypatch.setattr(logger, "handlers", [Blocked()])
    monkeypatch.setattr(logger, "propagate", False)
    monkeypatch.setattr(logger, "level", logging.CRITICAL)
    log(logging.CRITICAL, "%s", "100%")
    eventually(lambda: messages)
    for i in range(10_001):
        log(logging.CRITICAL, "%d", i)
    assert messages == ["100%"]
    resume.set()
    eventually(lambda: messages[-1] == "10000")
    assert messages[1:] == [str(i) for i in range(1, 10_001)]


def test_blocked_report_of_a_wait_does_not_hold_up_the_job(client, caplog, monkeypatch):
    def block(record):
        if record.getMessage().startswith(("waiting", "acquired")):
            blocked.set()
            resume.wait()
        return True

    blocked = threading.Event()
    resume = threading.Event()
    monkeypatch.setattr("lkactor._acquire.REPORT_WAIT_AFTER", 0)
    monkeypatch.setattr(logging.getLogger("lkactor"), "filters", [block])
    caplog.set_level(logging.INFO, "lkactor")
    try:
        with client.lock("a"):
            waiter = background(token, client, "a")
            assert blocked.wait(TIMEOUT)
        assert waiter.result(TIMEOUT) == 2
    finally:
        resume.set()
    eventually(lambda: "acquired lock 'a'" in caplog.text)


def test_forked_child_logs_only_its_own_records():
    code = """
        import logging, os, sys, lkactor
        assert "asyncio" not in sys.modules
        logging.getLogger("lkactor").warning("silent by default")
        logging.basicConfig(format="%(message)s")
        lkactor._log.EXIT_TIMEOUT = 0.1
        lkactor._log._writer.get()._writing.acquire()  # as if a handler were running
        lkactor._log.log(logging.WARNING, "parent")
        if os.fork():
            os.wait()  # and then exits, although the handler never returns
        else:
            lkactor._log.EXIT_TIMEOUT = 60
            lkactor._log.log(logging.WARNING, "child")
    """
    with Job(code) as job:
        assert job.finish() == "child\n"


def test_every_error_is_an_error_of_the_package():
    errors = [value for value in vars(lkactor.errors).values() if str(getattr(value, "__name__", "")).endswith("Error")]
    assert all(issubclass(error, lkactor.Error) and getattr(lkactor, error.__name__) is error for error in errors)
