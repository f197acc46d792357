"""Keeps examples/search under load while each node is drained, killed and restarted.

`make service-load-test` builds the example first.
"""

import collections
import contextlib
import itertools
import json
import os
import secrets
import statistics
import subprocess
import threading
import time
import urllib.error
import urllib.parse
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

import psutil
import pytest
from support.eventually import eventually
from support.nodes import environment, loopback_host, nodes

ROOT = Path(__file__).parents[5]
SECONDS = float(os.environ.get("MOBULA_LOAD_SECONDS", "600"))
CLIENTS = 4
PAUSE_SECONDS = 0.05
QUERIES = ["what happens if a machine crashes", "using graphics cards", "who may log in", "when is a value freed"]
EVENTS = ["drain", "kill", "restart"]


class Request(NamedTuple):
    start: float
    end: float
    failure: dict | None


class Usage(NamedTuple):
    service_mib: float
    descriptors: int
    largest_node_mib: float


def search(url, query):
    with urllib.request.urlopen(f"{url}search?q={urllib.parse.quote(query)}", timeout=120) as answer:
        return [(match["passage"], round(match["score"], 4)) for match in json.load(answer)]


def start_servers(group, secret):
    (group.directory / "secret").write_text(secret)
    (group.directory / "server-secret").write_text(secrets.token_hex(32))
    hosts = [loopback_host() for _ in range(3)]
    flags = [
        "--servers=" + ",".join(f"{host}:6380" for host in hosts),
        "--secret-file=secret",
        "--server-secret-file=server-secret",
    ]
    models = {"HF_HOME": os.environ.get("HF_HOME", str(Path.home() / ".cache" / "huggingface"))}

    def start(i, host):
        return group.start(
            f"server{i}",
            "up",
            f"--listen={host}:6380",
            f"--dashboard-host={host}",
            "--dashboard-port=18265",
            *flags,
            env=models,
        )

    with ThreadPoolExecutor(3) as pool:
        return list(pool.map(start, range(3), hosts)), ",".join(f"mobula://{host}:18265" for host in hosts)


@contextlib.contextmanager
def service(**variables):
    command = ["node", ROOT / "examples/search/web/dist/server.js", ROOT / "docs/concepts"]
    with subprocess.Popen(
        command, env=environment(PORT="0", **variables), stdout=subprocess.PIPE, text=True
    ) as process:
        try:
            announcement = next((line for line in process.stdout if line.startswith("Open ")), None)
            assert announcement, "the service has exited at its start, and its error is printed above"
            yield psutil.Process(process.pid), announcement.split()[1]
        finally:
            process.kill()


@contextlib.contextmanager
def load(url, expected):
    """Yields the list to which the clients append their requests.

    An answer that differs from the expected one fails the test.
    """
    requests = []
    stop = threading.Event()

    def client():
        for query in itertools.takewhile(lambda _: not stop.wait(PAUSE_SECONDS), itertools.cycle(QUERIES)):
            start = time.monotonic()
            failure = None
            try:
                assert search(url, query) == expected[query]
            except urllib.error.HTTPError as error:
                with error:
                    failure = json.load(error)
            requests.append(Request(start, time.monotonic(), failure))

    with ThreadPoolExecutor(CLIENTS) as pool:
        clients = [pool.submit(client) for _ in range(CLIENTS)]
        try:
            yield requests
        finally:
            stop.set()
            for one in clients:
                one.result()


def wait_for_success(requests):
    since = time.monotonic()
    eventually(
        lambda: sum(r.start > since and not r.failure for r in requests[-20:]) == 20,
        "20 successful requests in a row",
        120,
    )


def apply(event, node, other, requests):
    if event == "drain":
        other.must("drain", node.id, "--timeout=60s")
        node.process.wait(60)
    elif event == "kill":
        node.kill()
    else:
        node.stop()
    if event != "restart":
        wait_for_success(requests)  # The service must work without the node.
    node.start()
    wait_for_success(requests)


def usage(process, servers):
    family = [process, *process.children(recursive=True)]
    largest = max(psutil.Process(node.process.pid).memory_info().rss for node in servers)
    return Usage(sum(p.memory_info().rss for p in family) / 2**20, sum(p.num_fds() for p in family), largest / 2**20)


@pytest.mark.timeout(SECONDS + 500)
def test_the_service_answers_while_each_node_is_drained_killed_and_restarted(binary):
    secret = secrets.token_hex(32)
    schedule = list(itertools.product(EVENTS, range(3))) * max(1, round(SECONDS / 300))
    by_event = collections.defaultdict(list)
    usages = []
    with nodes(binary) as group:
        servers, addresses = start_servers(group, secret)
        with service(MOBULA_ADDRESS=addresses, RAY_AUTH_TOKEN=secret) as (process, url):
            expected = {query: search(url, query) for query in QUERIES}
            assert expected["using graphics cards"][0][0]["file"] == "accelerators.md"
            with load(url, expected) as requests:
                wait_for_success(requests)
                began = time.monotonic()
                counted = 0
                for number, (event, i) in enumerate(schedule, 1):
                    apply(event, servers[i], servers[i - 1], requests)
                    # The events are evenly spaced.
                    time.sleep(max(0, began + SECONDS * number / len(schedule) - time.monotonic()))
                    recent = requests[counted:]
                    counted += len(recent)
                    by_event[event] += recent
                    usages.append(usage(process, servers))
                    print(
                        f"{event} server{i}: {summary(recent)}; "
                        + "service {:.0f} MiB, {} descriptors; node {:.0f} MiB".format(*usages[-1])
                    )
        for event in EVENTS:
            print(f"total for {event}: {summary(by_event[event])}")
        assert [r.failure for r in by_event["drain"] if r.failure] == []
        assert [r.failure for r in requests if r.failure and not r.failure.get("code")] == [], (
            "each failure is a typed error"
        )

    third = len(usages) // 3  # The first third is left out, because heaps grow to their working size.
    middle, last = (
        Usage(*map(statistics.median, zip(*part, strict=True))) for part in (usages[third:-third], usages[-third:])
    )
    assert last.service_mib < 1.15 * middle.service_mib
    assert last.largest_node_mib < 1.25 * middle.largest_node_mib
    assert last.descriptors <= middle.descriptors + CLIENTS


def summary(requests):
    codes = collections.Counter(r.failure.get("code") for r in requests if r.failure)
    seconds = [r.end - r.start for r in requests]
    return (
        f"{codes.total()} of {len(requests)} failed {dict(codes)}, median {statistics.median(seconds) * 1000:.0f} ms, "
        f"longest {max(seconds):.1f} s"
    )
