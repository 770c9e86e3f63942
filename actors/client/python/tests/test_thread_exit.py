"""A fork does not overlap with the exit of one of the client's threads.

These tests need Linux, and a C library that runs destructors in the order of their keys.
"""

from harness import TIMEOUT, Job

PRELUDE = """
        import ctypes, os, threading, time, lkactor
        from lkactor import _loop, _native
        _native.MAX_EXIT_WAIT = 3600
        libc = ctypes.CDLL(None)

        def semaphore():
            memory = (ctypes.c_long * 16)()
            libc.sem_init(memory, 0, 0)
            return memory

        began, ended = semaphore(), semaphore()

        def exit_slowly(seconds):
            # Like OpenSSL's cleanup, these calls run after the calling thread has left Python.
            pause = ctypes.c_void_p(int(seconds * 1e6))
            for destructor, value in (libc.sem_post, began), (libc.usleep, pause), (libc.sem_post, ended):
                key = ctypes.c_uint()
                libc.pthread_key_create(ctypes.byref(key), destructor)
                libc.pthread_setspecific(key, value)

        def child_sees(event):
            if not os.fork():
                os._exit(libc.sem_trywait(event))
            return os.wait()[1] == 0
"""


def test_fork_waits_for_an_exiting_thread():
    code = f"""{PRELUDE}
        _loop.post(lambda: exit_slowly(0.5))
        libc.sem_wait(began)
        print(child_sees(ended))
    """
    with Job(code) as job:
        assert job.finish() == "True\n"


def test_fork_gives_up_on_a_thread_that_does_not_exit():
    code = f"""{PRELUDE}
        _native.MAX_EXIT_WAIT = 0.1
        _loop.post(lambda: exit_slowly(1000))
        libc.sem_wait(began)
        print(child_sees(ended))
    """
    with Job(code) as job:
        assert job.finish() == "False\n"


def test_threads_work_during_a_fork_but_exit_after_it():
    code = f"""
        import os
        os.register_at_fork(before=lambda: work())  # runs after the client's hooks
        {PRELUDE}
        def work():
            for task in (lambda: exit_slowly(0.01)), (lambda: None):
                done = threading.Event()
                _loop.post(lambda: (task(), done.set()))
                done.wait()
                time.sleep(0.2)

        print(child_sees(began))
        libc.sem_wait(ended)
    """
    with Job(code) as job:
        assert job.finish() == "False\n"


def test_threads_of_a_child_can_exit():
    code = f"""{PRELUDE}
        import signal
        if not os.fork():
            signal.alarm({TIMEOUT})
            _loop.post(lambda: exit_slowly(0.01))
            os._exit(libc.sem_wait(ended))
        print(os.wait()[1])
    """
    with Job(code) as job:
        assert job.finish() == "0\n"


def test_fork_waits_for_a_thread_that_has_raised():
    code = f"""{PRELUDE}
        def fail():
            exit_slowly(0.5)
            raise SystemExit  # unlike other exceptions, this prints no traceback

        _native.spawn(fail)
        libc.sem_wait(began)
        print(child_sees(ended))
    """
    with Job(code) as job:
        assert job.finish() == "True\n"


def test_fork_waits_for_every_exiting_thread():
    code = f"""{PRELUDE}
        for seconds in 0.01, 0.5, 0.01:
            _native.spawn(exit_slowly, seconds)
            libc.sem_wait(began)
        for _ in range(2):
            libc.sem_wait(ended)
        print(child_sees(ended))
    """
    with Job(code) as job:
        assert job.finish() == "True\n"


def test_threads_exit_although_an_interrupt_has_skipped_the_hook_after_a_fork():
    code = f"""{PRELUDE}
        _native.MAX_EXIT_WAIT = 0.1
        _native._exits.get().pause()
        _native.spawn(exit_slowly, 0.01)
        print(libc.sem_wait(ended))
    """
    with Job(code) as job:
        assert job.finish() == "0\n"


def test_fork_does_not_wait_for_a_thread_that_waits_for_it():
    code = f"""{PRELUDE}
        _native._exits.get().pause()
        _native.spawn(exit_slowly, 0.01)
        time.sleep(0.2)
        print(child_sees(began))
    """
    with Job(code) as job:
        assert job.finish() == "False\n"


def test_exits_and_forks_leave_a_mocked_clock_alone():
    code = f"""{PRELUDE}
        time.monotonic = _native.monotonic = None  # freezegun replaces imported names too
        _native.spawn(exit_slowly, 0.01)
        libc.sem_wait(began)
        _native._exits.get().pause()
        print(libc.sem_trywait(ended))
    """
    with Job(code) as job:
        assert job.finish() == "0\n"


def test_fork_does_not_wait_for_a_thread_that_has_reused_an_old_id():
    code = f"""{PRELUDE}
        exits = _native._Exits()
        _native.MAX_EXIT_WAIT = 0
        exits.begin()  # the main thread's ID stays in use
        print(exits._any_exiting())
    """
    with Job(code) as job:
        assert job.finish() == "False\n"


def test_end_of_a_fork_leaves_the_fork_of_another_thread_announced():
    code = f"""{PRELUDE}
        exits = _native._Exits()
        other = threading.Thread(target=exits.pause)
        other.start()
        other.join()
        exits.pause()
        exits.resume()
        print(exits._any_forking())
    """
    with Job(code) as job:
        assert job.finish() == "True\n"


def test_fork_gives_up_although_threads_keep_exiting():
    code = f"""{PRELUDE}
        exits = _native._Exits()
        _native.MAX_EXIT_WAIT = 0
        exiting = [True, True, False]
        exits._any_exiting = lambda: exiting.pop(0)
        exits.pause()
        print(any(exiting))
    """
    with Job(code) as job:
        assert job.finish() == "True\n"


def test_only_the_newest_exits_are_remembered():
    code = f"""{PRELUDE}
        exits = _native._Exits()
        _native.MAX_EXITING_THREADS = 2
        for wait in 0, 0, 3600, 0, 0:
            _native.MAX_EXIT_WAIT = wait
            exits.begin()
            print(exits._any_exiting())
    """
    with Job(code) as job:
        assert job.finish().split() == ["False", "False", "True", "True", "False"]


def test_fork_looks_for_exits_while_threads_announce_them():
    """The two threads can interfere only on free-threaded Python."""
    code = f"""{PRELUDE}
        exits = _native._Exits()
        other = threading.Thread(target=lambda: [exits.begin() for _ in range(100_000)])
        other.start()
        while other.is_alive():
            exits._any_exiting()
    """
    with Job(code) as job:
        assert job.finish() == ""


def test_finding_that_gevent_is_absent_does_not_lock_sys_modules():
    """On free-threaded Python 3.13, a forked child would sometimes inherit the lock and hang."""
    code = f"""{PRELUDE}
        import sys, types

        class Modules(dict):
            get = None

        _native.sys = types.SimpleNamespace(modules=Modules(), platform=sys.platform)
        _native._Exits().pause()
        print(_native.gevent())
        _native.sys = sys
    """
    with Job(code) as job:
        assert job.finish() == "None\n"
