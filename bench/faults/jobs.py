"""Runs one job for each connection to the listening socket on descriptor 3. See python.go."""

import socket
import sys
import threading
from contextlib import suppress
from functools import cache

import lkactor


@cache
def client(ttl: float) -> lkactor.Client:
    return lkactor.Client(sys.argv[1], ttl=ttl)


def run_job(conn: socket.socket) -> None:
    with suppress(ConnectionError), conn, conn.makefile() as lines:
        request = lines.readline()
        if not request:
            return
        lock, ttl = request.split()
        try:
            with client(float(ttl)).lock(lock) as lease:
                conn.sendall(b"%d\n" % lease.token)
                for _ in lines:
                    lease.check()
                    conn.sendall(b"%d\n" % lease.token)
        except lkactor.Error as e:
            conn.sendall(f"{e!r}\n".encode())


listener = socket.socket(fileno=3)
listener.setblocking(True)
while True:
    connection, _ = listener.accept()
    threading.Thread(target=run_job, args=[connection]).start()
