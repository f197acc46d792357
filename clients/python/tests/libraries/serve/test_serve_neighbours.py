"""On a node with resource isolation, an application answers every request beside work that leaks and spins.

With ``-s``, the test prints the latencies.
"""

import hashlib
import http.client
import statistics
import sys
import threading
import time
from urllib.parse import urlsplit

import pytest

import mobula
from mobula import serve
from mobula.exceptions import OutOfMemoryError

LIMIT = 300 << 20
SECONDS = 6


def leak():
    kept = []
    while True:
        kept.append(b"x" * (10 << 20))
        time.sleep(0.02)


class Leaky:
    def leak(self):
        leak()


def spin(threads, seconds):
    end, data = time.monotonic() + seconds, bytes(1 << 22)

    def run():
        while time.monotonic() < end:
            hashlib.sha256(data)  # It releases the interpreter's lock.

    running = [threading.Thread(target=run) for _ in range(threads)]
    for thread in running:
        thread.start()
    for thread in running:
        thread.join()


def ask_until(url, done):
    """Sends one request after another, and returns their latencies in milliseconds."""
    connection, latencies = http.client.HTTPConnection(urlsplit(url).netloc, timeout=60), []
    while not done():
        began = time.perf_counter()
        connection.request("GET", "/")
        response = connection.getresponse()
        assert (response.status, response.read()) == (200, b"fine")
        latencies.append(1000 * (time.perf_counter() - began))
    connection.close()
    return latencies


def describe(latencies):
    cuts = statistics.quantiles(latencies, n=100, method="inclusive")
    return f"{len(latencies)} requests, median {cuts[49]:.1f} ms, 99th percentile {cuts[98]:.1f} ms"


@pytest.mark.long
@pytest.mark.usefixtures("binary")
def test_an_application_answers_beside_two_leaks_and_32_spinning_threads():
    @serve.deployment
    def healthy(request):
        return "fine"

    with mobula.init("local", num_cpus=4, enable_resource_isolation=True):
        url = serve.start(http_options={"port": 0}).root_url
        serve.run(healthy.bind())
        end = time.monotonic() + SECONDS
        alone = ask_until(url, lambda: time.monotonic() > end)

        spinning = mobula.remote(spin).remote(32, SECONDS)
        actor = mobula.remote(memory_limit=LIMIT, max_restarts=-1)(Leaky).remote()
        task = mobula.remote(memory_limit=LIMIT)(leak)
        leaks, kills = {task.remote(): task, actor.leak.remote(): actor.leak}, []

        def leak_again_until_the_spinning_ends():
            finished = mobula.wait([spinning], timeout=0)[0]
            for ref in mobula.wait(list(leaks), num_returns=len(leaks), timeout=0)[0] if leaks else ():
                with pytest.raises((OutOfMemoryError, mobula.exceptions.ActorUnavailableError), match="memory limit"):
                    mobula.get(ref)
                kills.append(source := leaks.pop(ref))
                if not finished:
                    leaks[source.remote()] = source
            return finished and not leaks

        beside = ask_until(url, leak_again_until_the_spinning_ends)
        mobula.get(spinning)
        assert len(kills) >= 2
        sys.stdout.write(f"\nalone: {describe(alone)}\nbeside {len(kills)} leaks: {describe(beside)}\n")
