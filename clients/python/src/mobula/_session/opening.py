"""Connects to a node and performs the handshake."""

from __future__ import annotations

import os
import socket
import sys
import time

from mobula._gen import session_pb2, task_pb2
from mobula._session.shared_types import RESULT_WINDOW, Refused
from mobula._wire import frames
from mobula._wire.conn import Conn
from mobula._wire.frames import Broken, frame

HANDSHAKE_SECONDS = 60.0  # it allows for an overloaded machine
_RETRY_SECONDS = 0.01


def connect(path: str) -> socket.socket:
    """Connects to the node's Unix socket at path, and retries while its listen backlog is full. Raises OSError."""
    deadline = time.monotonic() + HANDSHAKE_SECONDS
    while True:
        try:
            return _connect_once(path)
        except BlockingIOError as e:
            if time.monotonic() > deadline:
                raise ConnectionError(f"the node did not accept a connection within {HANDSHAKE_SECONDS:g} s") from e
        time.sleep(_RETRY_SECONDS)


def _connect_once(path: str) -> socket.socket:
    sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        sock.settimeout(HANDSHAKE_SECONDS)
        sock.connect(path)
    except BaseException:
        sock.close()
        raise
    return sock


def shake_hands(conn: Conn, hello: session_pb2.Hello, seconds: float = HANDSHAKE_SECONDS) -> session_pb2.Welcome:
    """Sends Hello and returns the node's Welcome. Raises Refused or ConnectionError."""
    hello.protocol_version = frames.PROTOCOL_VERSION
    hello.reads_files = True
    hello.pid = os.getpid()
    hello.language = task_pb2.LANGUAGE_PYTHON
    hello.language_version = ".".join(map(str, sys.version_info[:3]))
    hello.result_credit_bytes = RESULT_WINDOW
    conn.out.append(frame(frames.HELLO, hello.SerializeToString()))
    deadline = time.monotonic() + seconds
    try:
        conn.flush()
        while (got := conn.next_frame()) is None:
            if not conn.receive(max(0.001, deadline - time.monotonic())) and time.monotonic() > deadline:
                raise ConnectionError(f"the node did not answer within {seconds:g} s")
    except Broken as e:
        raise ConnectionError("the node closed the connection instead of opening a session") from e
    kind, payload = got
    if kind == frames.REFUSED:
        raise Refused(session_pb2.Refused.FromString(payload).error.SerializeToString())
    if kind != frames.WELCOME:
        raise ConnectionError(f"the peer is not a Mobula node: it answered with a frame of kind {kind}")
    return session_pb2.Welcome.FromString(payload)
