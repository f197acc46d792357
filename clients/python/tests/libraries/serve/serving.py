"""What the tests of Serve share."""

import asyncio
import contextlib
import os
import re
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import urlsplit

import requests
from support.proc import PROC

import mobula
from mobula import serve

THROUGH_THE_NODE = {"runtime_env": {"env_vars": {"MOBULA_SERVE_SOCKETS": "0"}}}
PATHS = {"socket": {}, "node": THROUGH_THE_NODE}
"""The actor options with which the requests of a replica take each of Serve's paths."""


def new_events():
    """Returns an actor by which tests and replicas wait for each other."""

    @mobula.remote(num_cpus=0)
    class Events:
        def __init__(self):
            self.events = {}

        async def set(self, name):
            self.events.setdefault(name, asyncio.Event()).set()

        async def wait(self, name):
            await self.events.setdefault(name, asyncio.Event()).wait()

    return Events.remote()


def held(events, **options):
    """Returns an application whose requests say "began" and wait for "go"; or say "cancelled"."""

    @serve.deployment(**options)
    class Held:
        async def __call__(self, _=None):
            try:
                await events.set.remote("began")
                await events.wait.remote("go")
            except (asyncio.CancelledError, mobula.exceptions.TaskCancelledError):
                # as no child of what is cancelled
                asyncio.get_running_loop().run_in_executor(None, events.set.remote, "cancelled")
                raise
            return "done"

    return Held.bind()


@contextlib.contextmanager
def asking(*questions):
    """Asks each question again and again, from before the block until after it, and gives the set of the answers."""
    answers = {question() for question in questions}
    stop = threading.Event()

    def ask(question):
        while not stop.is_set():
            answers.add(question())
        answers.add(question())

    with ThreadPoolExecutor(len(questions)) as threads:
        loops = [threads.submit(ask, question) for question in questions]
        try:
            yield answers
        finally:
            stop.set()
    for loop in loops:
        loop.result()


@contextlib.contextmanager
def under_uvicorn(app):
    """Serves an ASGI application from a thread, and gives its URL."""
    import uvicorn

    with socket.create_server(("127.0.0.1", 0)) as listener:
        server = uvicorn.Server(
            uvicorn.Config(
                app,
                loop="asyncio",
                http="h11",
                log_config=None,
                log_level="critical",
                timeout_keep_alive=600,
                timeout_graceful_shutdown=1,
            )
        )
        thread = threading.Thread(target=server.run, args=([listener],))
        thread.start()
        try:
            yield f"http://127.0.0.1:{listener.getsockname()[1]}"
        finally:
            server.should_exit = True
            thread.join()


def metric(url, name):
    return sum(
        map(
            float,
            re.findall(rf"^mobula_serve_{name}{{.*}} (\S+)$", requests.get(f"{url}/-/metrics").text, re.MULTILINE),
        )
    )


def connect(url):
    return socket.create_connection(("127.0.0.1", urlsplit(url).port), timeout=60)


def replicas(deployment):
    return serve.status().applications["default"].deployments[deployment].replica_states


def children(parent):
    found = []
    for pid in filter(str.isdigit, os.listdir(PROC)):
        try:
            if Path(PROC, pid, "stat").read_text().rpartition(")")[2].split()[1:2] == [str(parent)]:
                found.append(int(pid))
        except OSError:  # it has ended
            continue
    return found
