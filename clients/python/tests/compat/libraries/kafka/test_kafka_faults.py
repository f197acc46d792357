"""Streams lose and repeat nothing while the driver, workers, nodes and the broker are killed.

SEED chooses the faults and the pauses between them, and MOBULA_STREAM_FAULTS is their number.
"""

import contextlib
import json
import os
import random
import signal
import subprocess
import sys
import time
from collections import Counter

import kafka_driver
import kafka_sender
import psutil
import pyarrow as pa
import pyarrow.parquet as pq
import pytest
from deltalake import DeltaTable
from pyiceberg.catalog import load_catalog
from support.eventually import eventually

from mobula.cluster_utils import Cluster

SEED = int(os.environ.get("SEED", "1"))
FAULTS = int(os.environ.get("MOBULA_STREAM_FAULTS", "100"))
RATE = 200
WEIGHTS = {"kill_driver": 30, "kill_worker": 28, "kill_node": 20, "kill_broker": 10, "kill_head": 4, "pause_driver": 8}


class System:
    """A cluster with a driver. Each of the faults returns when all that it has killed has been started again."""

    def __init__(self, broker, topic, folder, choices):
        self.broker, self.topic, self.folder, self.choices = broker, topic, folder, choices
        self.log = folder / "drivers.log"
        self.cluster = None
        self.drivers = []

    def start_cluster(self):
        self.cluster = Cluster()
        self.cluster.add_node(num_cpus=0)
        self.nodes = [self.cluster.add_node(num_cpus=2) for _ in range(2)]

    def start_driver(self, until="stopped"):
        arguments = [self.cluster.address, self.broker.address, self.topic, self.folder, until]
        with self.log.open("a") as log:
            self.driver = subprocess.Popen([sys.executable, kafka_driver.__file__, *arguments], stdout=log, stderr=log)
        self.drivers.append(self.driver)

    def stop_drivers(self):
        while self.drivers:
            self.drivers[-1].kill()
            self.drivers.pop().wait()

    def close(self):
        self.stop_drivers()
        if self.cluster is not None:
            self.cluster.shutdown()

    def commits(self, kind):
        """Returns the number of batches that a stream has committed."""
        try:
            paths = (self.folder / f"position-{kind}").glob("*.position")
            return max((json.loads(path.read_text().splitlines()[2])["batch_id"] for path in paths), default=0)
        except FileNotFoundError:  # A new run has deleted the file.
            return self.commits(kind)

    def await_commits(self):
        """Waits until each stream has committed another batch."""
        before = {kind: self.commits(kind) for kind in kafka_driver.SINKS}

        def have_advanced():
            self.check_driver()
            return all(self.commits(kind) > count for kind, count in before.items())

        eventually(have_advanced, lambda: f"commits after {before}:\n{self.last_output()}", seconds=240, pause=0.05)

    def last_output(self):
        return self.log.read_text()[-6000:]

    def check_driver(self):
        assert self.driver.poll() is None, f"the driver has failed:\n{self.last_output()}"

    def kill_driver(self):
        self.stop_drivers()
        self.start_driver()

    def pause_driver(self):
        """Lets another driver take over while this one is paused, perhaps within a write."""
        self.await_commits()
        time.sleep(self.choices.random() / 2)
        paused = self.driver
        paused.send_signal(signal.SIGSTOP)
        self.start_driver()
        # The paused driver may hold the lock of Iceberg's catalog, so only the stream of files must advance.
        before = self.commits("parquet")
        eventually(lambda: self.driver.poll() is not None or self.commits("parquet") > before + 1, "commits", 240, 0.05)
        paused.send_signal(signal.SIGCONT)
        assert paused.wait(240) == kafka_driver.TAKEN_OVER, self.last_output()

    def kill_worker(self):
        def workers():
            below = [
                each for node in self.nodes for _, process in node.live_processes() for each in descendants(process)
            ]
            return [each for each in below if each.name() != "mobula"]

        position = self.choices.random()
        with contextlib.suppress(psutil.NoSuchProcess):
            found = eventually(workers, "a worker")
            found[int(position * len(found))].kill()

    def kill_node(self):
        self.cluster.remove_node(self.nodes.pop(self.choices.randrange(2)), allow_graceful=False)
        self.nodes.append(self.cluster.add_node(num_cpus=2))

    def kill_head(self):
        self.cluster.remove_node(self.cluster.head_node, allow_graceful=False)
        self.close()
        self.start_cluster()
        self.start_driver()

    def kill_broker(self):
        self.broker.kill()
        self.broker.start()


def descendants(process):
    return psutil.Process(process.pid).children(recursive=True)


def given_to_function(path):
    """Returns the numbers of each batch once. A batch that is repeated must have the same numbers."""
    batches = {}
    for line in path.read_text().splitlines():
        if line.endswith("]]"):
            batch_id, numbers = json.loads(line)
            assert batches.setdefault(batch_id, numbers) == numbers, f"batch {batch_id} has changed"
    return [number for numbers in batches.values() for number in numbers]


@pytest.mark.timeout(600 + 30 * FAULTS)
def test_each_sink_has_each_message_once(binary, broker, tmp_path):
    choices = random.Random(SEED)
    faults = choices.choices(list(WEIGHTS), list(WEIGHTS.values()), k=FAULTS)
    catalog = load_catalog(**kafka_driver.catalog(tmp_path))
    catalog.create_namespace("shop")
    table = catalog.create_table("shop.numbers", pa.schema({"number": pa.int64()}))
    topic = broker.create_topic(3)
    system = System(broker, topic, tmp_path, choices)
    with contextlib.closing(system), kafka_sender.sending(broker.address, topic, RATE) as sender:
        system.start_cluster()
        system.start_driver()
        for count, fault in enumerate(faults, 1):
            if count == 1 or choices.random() < 0.75:  # The other faults hit the recovery from the previous fault.
                system.await_commits()
            time.sleep(choices.random())
            system.check_driver()
            print(f"{time.strftime('%X')} seed {SEED}, fault {count}: {fault}", flush=True)
            getattr(system, fault)()
        system.await_commits()
        sent = sender.finish()
        system.stop_drivers()
        system.start_driver(until="caught-up")
        assert system.driver.wait(240) == 0, system.last_output()
    found = {
        "parquet": pq.read_table(tmp_path / "parquet")["number"].to_pylist(),
        "delta": pq.read_table(DeltaTable(tmp_path / "delta").file_uris())["number"].to_pylist(),
        "iceberg": table.refresh().scan().to_arrow()["number"].to_pylist(),
        "function": given_to_function(tmp_path / "function"),
    }
    print(f"{sent} messages, {dict(Counter(faults))}, batches: { ({kind: system.commits(kind) for kind in found}) }")
    for kind, numbers in found.items():
        lost, extra = Counter(range(sent)) - Counter(numbers), Counter(numbers) - Counter(range(sent))
        assert not lost and not extra, f"{kind} has lost {len(lost)} messages, and has repeated {len(extra)}"
    catalog.close()
