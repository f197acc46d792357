"""A node with a port for metrics tells Prometheus what it does, and what the programs on it count."""

from __future__ import annotations

import math
import os
import subprocess
import sys
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from support.eventually import eventually

import mobula
from mobula.util.metrics import Counter, Gauge, Histogram

parser = pytest.importorskip("prometheus_client.parser")


@pytest.fixture(scope="module")
def port(binary: str) -> Iterator[int]:
    Counter("before_init").inc(5)
    mobula.init(num_cpus=2, _metrics_export_port=0)
    yield mobula.nodes()[0]["MetricsExportPort"]
    mobula.shutdown()


def samples(port: int) -> dict[str, list[Any]]:
    """Returns what is served, as Prometheus reads it: by the name of the sample."""
    with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics", timeout=60) as answer:
        text = answer.read().decode()
    out: dict[str, list[Any]] = {}
    for family in parser.text_string_to_metric_families(text):
        for sample in family.samples:
            out.setdefault(sample.name, []).append(sample)
    return out


def total(port: int, name: str, **labels: str) -> float:
    """Returns the sum of the samples that have these labels, as a dashboard does."""
    return sum(s.value for s in samples(port).get(name, []) if labels.items() <= s.labels.items())


@mobula.remote(num_cpus=0)
class Server:
    """Serves."""

    def __init__(self, name: str) -> None:
        self.requests = Counter(
            "num_requests", description='How\nmany "requests"', tag_keys=("server",)
        ).set_default_tags({"server": name})
        self.depth = Gauge("depth")
        self.seconds = Histogram("seconds", boundaries=[0.1, 1], tag_keys=("server",)).set_default_tags(
            {"server": name}
        )

    def serve(self, seconds: float) -> None:
        self.requests.inc()
        self.depth.set(seconds)
        self.seconds.observe(seconds)

    def end(self) -> None:
        os._exit(1)


def test_the_node_tells_what_it_does(port: int) -> None:
    server = Server.remote('a "name"\n')
    mobula.get(server.serve.remote(0.5))
    assert total(port, "ray_resources", Name="CPU") == 2
    eventually(lambda: total(port, "ray_actors", State="ALIVE") == 1)
    eventually(lambda: total(port, "ray_tasks", State="FINISHED") >= 1)
    assert total(port, "ray_object_store_available_memory") > 0
    assert total(port, "ray_workers") >= 1
    assert {s.labels["SessionName"] for s in samples(port)["ray_resources"]} == {
        mobula.get_runtime_context().get_session_name()
    }


def test_the_node_reports_the_memory_of_its_machine(port: int) -> None:
    assert 0 < total(port, "ray_node_mem_used") < total(port, "ray_node_mem_total")


def test_what_programs_count_is_added_up_also_when_they_have_ended(port: int) -> None:
    servers = [Server.remote("one") for _ in range(2)]
    for server in servers:
        mobula.get([server.serve.remote(x) for x in (0.05, 0.5, 5.0)])
    eventually(lambda: total(port, "ray_num_requests_total", server="one") == 6)
    # A report may be made in the middle of a call.
    eventually(lambda: total(port, "ray_seconds_count", server="one") == 6)
    eventually(lambda: len([s for s in samples(port)["ray_depth"] if s.value == 5]) == 2)  # one for each process
    assert total(port, "ray_num_requests", server="one") == 6  # by the name that older dashboards have
    assert {s.labels["le"]: s.value for s in samples(port)["ray_seconds_bucket"] if s.labels["server"] == "one"} == {
        "0.1": 2,
        "1": 4,
        "+Inf": 6,
    }
    assert total(port, "ray_seconds_sum", server="one") == pytest.approx(11.1)
    servers[0].end.remote()
    eventually(lambda: len([s for s in samples(port)["ray_depth"] if s.value == 5]) == 1)
    assert total(port, "ray_num_requests_total", server="one") == 6
    mobula.get(servers[1].serve.remote(1))
    eventually(lambda: total(port, "ray_num_requests_total", server="one") == 7)


def test_what_was_counted_before_there_was_a_node_is_told(port: int) -> None:
    eventually(lambda: total(port, "ray_before_init_total") == 5)


def test_pages_that_a_browser_shows_cannot_read_it(port: int) -> None:
    request = urllib.request.Request(f"http://127.0.0.1:{port}/metrics", headers={"Host": f"example.com:{port}"})
    for refused, status in ((request, "403"), (f"http://127.0.0.1:{port}/other", "404")):
        with pytest.raises(urllib.error.HTTPError, match=status) as raised:
            urllib.request.urlopen(refused, timeout=60)
        raised.value.close()


def test_a_port_that_is_taken_is_refused(port: int) -> None:
    program = f"import mobula\nmobula.init(_metrics_export_port={port})"

    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=60)
    assert done.returncode != 0 and "address already in use" in done.stderr


def test_no_value_or_tag_hides_other_metrics(port: int) -> None:
    @mobula.remote(num_cpus=0)
    class Diverging:
        def count(self) -> None:
            Gauge("loss", description=3).set(math.nan)  # type: ignore[arg-type]
            Gauge("floor").set(-math.inf)
            steps = Histogram("steps", boundaries=[1, 1, math.inf])
            for value in (0.5, math.inf, math.nan):
                steps.observe(value)
            with pytest.raises(OverflowError):
                Histogram("huge", boundaries=[1]).observe(10**400)
            tagged = Counter("tagged", tag_keys=("model.name", "SessionName"))
            for model in ("a", "b"):
                tagged.inc(tags={"model.name": model, "SessionName": "mine"})
            Counter("tagged", tag_keys=("other",)).inc(tags={"other": "tags"})

    actor = Diverging.remote()
    mobula.get(actor.count.remote())
    eventually(lambda: total(port, "ray_tagged_total") == 3)
    assert total(port, "ray_tagged_total", model_name="a", exported_SessionName="mine") == 1
    assert math.isnan(total(port, "ray_loss"))
    assert total(port, "ray_floor") == -math.inf
    assert {s.labels["le"]: s.value for s in samples(port)["ray_steps_bucket"]} == {"1": 1, "+Inf": 3}


@pytest.mark.long
def test_a_driver_that_connects_again_is_counted_once(port: int) -> None:
    program = """
import sys, mobula
from mobula.util.metrics import Counter
counter = Counter("connections")
for _ in range(2):
    with mobula.init(address=sys.argv[1]):
        counter.inc()
"""

    from mobula._session.process import process

    subprocess.run([sys.executable, "-c", program, process.info["address"]], check=True, timeout=60)
    eventually(lambda: total(port, "ray_connections_total") >= 2)
    assert total(port, "ray_connections_total") == 2


def test_a_host_for_metrics_without_a_port_is_refused(binary: str, tmp_path: Path) -> None:

    done = subprocess.run(
        [binary, "up", "--dir", str(tmp_path), "--metrics-host", "127.0.0.1"],
        capture_output=True,
        text=True,
        timeout=60,
    )
    assert done.returncode != 0 and "--metrics-host needs --metrics-port" in done.stderr
