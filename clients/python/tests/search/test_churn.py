"""One job works steadily while a member is killed and replaced every two minutes. The cluster must stay level.

The cluster has three servers, one member that stays, and two spot members that are killed in turn. The spot members own
the refs that the driver and the lasting member keep. `make churn-test` runs the test, and prints its samples.
"""

from __future__ import annotations

import collections
import contextlib
import itertools
import math
import os
import random
import re
import secrets
import statistics
import struct
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, NamedTuple

import pytest
from support.nodes import Node, Nodes, loopback_host, nodes
from support.proc import PROC

import mobula
from mobula._gen.controlplane_pb2 import SnapshotRecord
from mobula.util import placement_group, remove_placement_group
from mobula.util.scheduling_strategies import PlacementGroupSchedulingStrategy

SECONDS = 60 * float(os.environ.get("MOBULA_CHURN_MINUTES", "60"))
SAMPLE_SECONDS = 10
FIRST_KILL_SECONDS = 60
KILL_SECONDS = 120
RETENTION_SECONDS = 600
"""How long the control plane keeps the records of a dead node."""
WARM_UP_SECONDS = FIRST_KILL_SECONDS + RETENTION_SECONDS
"""Until then, the records of dead nodes accumulate."""
LEVEL_SECONDS = WARM_UP_SECONDS + 2 * KILL_SECONDS
"""The shortest run in which each half of the time after the warm-up has a kill."""
TIMEOUT_SECONDS = 120
UNRECORDED_SECONDS = 5
"""Records are written in the background, so a ref that is this young may be lost with its owner."""

ROUNDS_PER_SECOND = 5
PUTS = 10
PUT_BYTES = 3500
"""Such a value fits into a record. The puts fill the 64 MiB between two snapshots in about six minutes."""
LARGE_BYTES = 200_000

METRICS_PORT = 19090
MIB = 1 << 20
SPOT: dict[str, Any] = {"num_cpus": 0, "resources": {"spot": 1}, "scheduling_strategy": "SPREAD"}
RESTARTABLE: dict[str, Any] = {"max_restarts": -1, "max_task_retries": -1}


def value(number: int, size: int) -> bytes:
    return number.to_bytes(4, "big") * (size // 4)


def sizes(number: int) -> list[int]:
    """Returns the sizes of the values of a batch. The puts come first, and the results of tasks follow."""
    return [PUT_BYTES] * PUTS + [100, LARGE_BYTES if number % 10 == 0 else 100]


def is_right(number: int, refs: list[Any]) -> bool:
    return get(refs) == [value(number + i, size) for i, size in enumerate(sizes(number))]


def get(refs: Any) -> Any:
    return mobula.get(refs, timeout=TIMEOUT_SECONDS)


compute = mobula.remote(value)


@mobula.remote(**SPOT)
def produce(number: int) -> list[Any]:
    """Returns a batch of refs that this node owns."""
    return [
        mobula.put(value(number + i, size)) if i < PUTS else compute.remote(number + i, size)
        for i, size in enumerate(sizes(number))
    ]


@mobula.remote(**SPOT, **RESTARTABLE)
class Adder:
    def __init__(self, base: int) -> None:
        self.base = base

    def add(self, number: int) -> int:
        return self.base + number


@mobula.remote(**SPOT)
def create_adder(base: int) -> Any:
    """Returns an actor that this node owns."""
    adder = Adder.remote(base)
    get(adder.add.remote(0))
    return adder


@mobula.remote(num_cpus=0, resources={"lasting": 1})
class Keeper:
    """It has no restarts, so the test fails if the loss of another node interrupts it."""

    def __init__(self) -> None:
        self.batches: dict[int, list[Any]] = {}

    def keep(self, number: int, refs: list[Any]) -> None:
        self.batches[number] = refs

    def release(self, number: int) -> bool:
        return is_right(number, self.batches.pop(number))


def compute_in(group: Any, bundle: int, number: int) -> Any:
    strategy = PlacementGroupSchedulingStrategy(group, bundle)
    return compute.options(num_cpus=0, scheduling_strategy=strategy, max_retries=-1).remote(number, 100)


def fill_histories() -> None:
    """Fills the bounded histories, which the steady work would take hours to fill.

    Their growth would look like a leak. A node keeps 10,000 finished tasks, and a server keeps 1,000 removed groups and
    16 MiB of changes.
    """
    on_lasting = compute.options(resources={"lasting": 1})
    get([on_lasting.remote(i, 4) for i in range(11_000)])
    for _ in range(200):
        groups = [placement_group([{"spot": 1}, {"lasting": 1}]) for _ in range(50)]
        get([group.ready() for group in groups])
        for group in groups:
            remove_placement_group(group)


class Job:
    """The driver's work. One thread runs it, and other threads only append to ``kills`` and read the results."""

    def __init__(self) -> None:
        self.rounds = 0
        self.kills: list[float] = []
        self.failures: list[str] = []
        self.unrecorded = 0
        self._keeper = Keeper.remote()
        self._adders = [Adder.remote(base) for base in range(2)]
        self._group = placement_group([{"spot": 1}, {"lasting": 1}])
        # For each round, the checks that are due then, with the time at which their refs were created.
        self._due: dict[int, list[tuple[float, Callable[[], bool]]]] = collections.defaultdict(list)

    def run(self, stop: threading.Event) -> None:
        began = time.monotonic()
        while not stop.wait(began + self.rounds / ROUNDS_PER_SECOND - time.monotonic()):
            self._check(time.monotonic(), self._round)
            for created, check in self._due.pop(self.rounds, []):
                self._check(created, check)
            self.rounds += 1

    def _check(self, created: float, check: Callable[[], bool]) -> None:
        """Notes a failure instead of raising it, so that a long run still gives its samples."""
        try:
            if not check():
                self.failures.append(f"round {self.rounds}: a wrong value")
        except mobula.exceptions.RayError as error:
            lost = isinstance(error, (mobula.exceptions.OwnerDiedError, mobula.exceptions.ActorDiedError))
            if lost and any(abs(kill - created) < UNRECORDED_SECONDS for kill in self.kills):
                self.unrecorded += 1
            else:
                self.failures.append(f"round {self.rounds}, {time.monotonic() - created:.0f} s old: {error!r} {error}")
                print(self.failures[-1], flush=True)

    def _later(self, seconds: int, check: Callable[[], bool]) -> None:
        self._due[self.rounds + seconds * ROUNDS_PER_SECOND].append((time.monotonic(), check))

    def _round(self) -> bool:
        number = self.rounds
        refs = get(produce.remote(number))
        # Nobody reads a batch before it is released, so a holder has no copy when the owner dies. A few batches outlive
        # the records of their owner.
        seconds = RETENTION_SECONDS + 2 * KILL_SECONDS if number % 755 == 0 else 30
        if number % 20 < 10:
            self._later(seconds, lambda: is_right(number, refs))
        else:
            get(self._keeper.keep.remote(number, refs))
            self._later(seconds, lambda: get(self._keeper.release.remote(number)))
        if number % 75 == 0:
            adder = get(create_adder.remote(number))
            self._later(60, lambda: get(adder.add.remote(1)) == number + 1)
        right = get(self._adders[number % 2].add.remote(number)) == number % 2 + number
        right &= get(compute_in(self._group, number % 2, number)) == value(number, 100)
        if number % 10 == 0:
            group = placement_group([{"spot": 1}, {"lasting": 1}])
            right &= get(compute_in(group, 0, number)) == value(number, 100)
            remove_placement_group(group)
        return right


class Site:
    """The nodes of the cluster."""

    def __init__(self, group: Nodes) -> None:
        self._group = group
        for name in ("secret", "server-secret"):
            (group.directory / name).write_text(secrets.token_hex(32))
        addresses = [f"{loopback_host()}:6380" for _ in range(3)]
        self._addresses = ",".join(addresses)
        up = ["up", f"--servers={self._addresses}", "--server-secret-file=server-secret", "--cpus=0"]
        with ThreadPoolExecutor(3) as pool:
            self.servers = list(
                pool.map(lambda i: self._start(f"server{i}", *up, f"--listen={addresses[i]}"), range(3))
            )
        self.lasting = self._join("lasting", "lasting")
        self._spot_names = (f"spot{i}" for i in itertools.count())
        self._spots = collections.deque(self._join(next(self._spot_names), "spot") for _ in range(2))
        self.killed: dict[str, float] = {}

    def _start(self, name: str, *arguments: str) -> Node:
        flags = ["--secret-file=secret", "--gpus=0", "--store-bytes=64MiB"]
        flags += [f"--metrics-host={loopback_host()}", f"--metrics-port={METRICS_PORT}"]
        # A node paces its garbage collector only if GOGC is not set.
        return self._group.start(name, *arguments, *flags, env={"GOGC": ""})

    def _join(self, name: str, resource: str) -> Node:
        return self._start(name, "join", self._addresses, f"--listen={loopback_host()}", f"--resource={resource}=100")

    def replace_oldest_spot(self) -> None:
        node = self._spots.popleft()
        node.kill()
        self.killed[node.id] = time.monotonic()
        self._spots.append(self._join(next(self._spot_names), "spot"))

    def sample(self) -> dict[tuple[str, str], float]:
        """Returns the current figures, by their subject and their name."""
        figures = {"cluster": self._count_records()}
        for node in (*self.servers, self.lasting):
            figures[node.directory.name] = usage(node) | (disk_usage(node) if node in self.servers else {})
        return {(subject, name): figure for subject, named in figures.items() for name, figure in named.items()}

    def _count_records(self) -> dict[str, float]:
        backup = self._group.directory / "backup"
        self.servers[0].must("backup", str(backup))
        # A sweep needs 1,024 further revisions, which take about ten seconds of this work.
        swept = {node for node, at in self.killed.items() if time.monotonic() - at > RETENTION_SECONDS + 90}
        counts: dict[str, float] = dict.fromkeys(["lineage", "at risk", "overdue", "actors", "others"], 0)
        for frame in frames(backup.read_bytes()):
            table = frame.record.WhichOneof("kind")
            counts[{"lineage": "lineage", "actor": "actors"}.get(table, "others")] += 1
            owner = frame.record.lineage.owner.node_id.hex()
            counts["at risk"] += owner == self._spots[0].id
            counts["overdue"] += owner in swept
        backup.unlink()
        return counts


def frames(backup: bytes) -> Iterator[Any]:
    """Yields the frames of a backup.

    controlplane/replica/backup.go and controlplane/state/snapshot.go have the format.
    """
    section = b"".join(itertools.takewhile(bool, _payloads(backup, 24)))
    for payload in _payloads(section, section.index(b"mobula/s") + 12):
        yield SnapshotRecord.FromString(payload)


def _payloads(data: bytes, at: int) -> Iterator[bytes]:
    """Yields the pieces that follow an offset, each of which has a length and a checksum before it."""
    while at < len(data):
        (size,) = struct.unpack_from("<I", data, at)
        yield data[at + 8 : at + 8 + size]
        at += 8 + size


def usage(node: Node) -> dict[str, float]:
    (host,) = (flag.partition("=")[2] for flag in node.arguments if flag.startswith("--metrics-host="))
    with urllib.request.urlopen(f"http://{host}:{METRICS_PORT}/metrics", timeout=TIMEOUT_SECONDS) as answer:
        metrics = dict(re.findall(r"^(\w+)\{.*\} (\S+)$", answer.read().decode(), re.MULTILINE))
    process = Path(PROC, str(node.process.pid))
    # The rest of the resident memory is the program, the object store and the mapped Raft log.
    anonymous_kib = int(re.findall(r"RssAnon:\s+(\d+)", (process / "status").read_text())[0])
    return {
        "heap MiB": float(metrics["go_gc_heap_live_bytes"]) / MIB,
        "RSS MiB": anonymous_kib / 1024,
        "goroutines": float(metrics["go_goroutines"]),
        "descriptors": len(os.listdir(process / "fd")),
        "objects": float(metrics["ray_objects"]),
    }


def disk_usage(server: Node) -> dict[str, float]:
    (log,) = server.directory.rglob("raft.db")
    snapshots = 0
    for file in log.parent.glob("snapshots/*/state.bin"):
        with contextlib.suppress(FileNotFoundError):  # The server has just renamed or deleted it.
            snapshots += file.stat().st_size
    return {"log MiB": log.stat().st_size / MIB, "snapshots MiB": snapshots / MIB}


class Level(NamedTuple):
    """How much a figure may grow from the first half of the time after the warm-up to the second half."""

    summary: Callable[[list[float]], float]
    factor: float
    spare: float


LEVELS = {
    "heap MiB": Level(statistics.median, 1.05, 2),
    "RSS MiB": Level(statistics.median, 1.15, 8),
    "goroutines": Level(statistics.median, 1, 8),
    "descriptors": Level(statistics.median, 1, 4),
    "objects": Level(statistics.median, 1.1, 100),
    # The number falls with each sweep. It also depends on how much of the work each dead node had.
    "lineage": Level(max, 1.3, 0),
    # These include the remembered results of commands, and a record for each dead node.
    "others": Level(statistics.median, 1.1, 0),
    # The file never shrinks. It reuses the pages that a compaction frees, and grows in steps of 16 MiB.
    "log MiB": Level(max, 1, 17),
    # A server keeps two snapshots, and the first half of a short run may have only the first.
    "snapshots MiB": Level(max, 2.5, 0),
}
"""The records of actors are left out, because the control plane keeps those of the last 10,000 dead actors."""


def growth(samples: list[dict[tuple[str, str], float]]) -> list[str]:
    """Describes each figure that is not level."""
    halves = samples[: len(samples) // 2], samples[len(samples) // 2 :]
    grown = []
    for subject, name in samples[0]:
        if level := LEVELS.get(name):
            early, late = (level.summary([sample[subject, name] for sample in half]) for half in halves)
            line = f"{subject}, {name}: {early:.1f} and then {late:.1f}"
            print(line)
            if late > level.factor * early + level.spare:
                grown.append(line)
    return grown


def describe(sample: dict[tuple[str, str], float]) -> str:
    by_name = collections.defaultdict(list)
    for (_, name), figure in sample.items():
        by_name[name].append(f"{figure:.1f}".removesuffix(".0"))
    return ", ".join(f"{name} {'/'.join(figures)}" for name, figures in by_name.items())


def observe(site: Site, job: Job, running: Callable[[], bool]) -> list[dict[tuple[str, str], float]]:
    """Kills members and takes samples on schedule. Returns the samples after the warm-up."""
    began = time.monotonic()
    samples = []
    for second in range(SAMPLE_SECONDS, math.ceil(SECONDS) + 1, SAMPLE_SECONDS):
        time.sleep(max(0, began + second - time.monotonic()))
        if not running():
            break
        sample = site.sample()
        print(f"{second // 60}:{second % 60:02} round {job.rounds}: {describe(sample)}", flush=True)
        if second > WARM_UP_SECONDS:
            samples.append(sample)
        if second % KILL_SECONDS == FIRST_KILL_SECONDS:
            assert sample["cluster", "at risk"], "the member that is killed next owns no kept refs"
            time.sleep(random.random())  # Otherwise each kill would hit the same step of a round.
            job.kills.append(time.monotonic())
            site.replace_oldest_spot()
    return samples


@pytest.mark.timeout(SECONDS + 600)
def test_memory_records_and_the_raft_log_stay_level_while_members_are_lost(binary: str) -> None:
    with nodes(binary) as group, ThreadPoolExecutor(1) as pool:
        site = Site(group)
        stop = threading.Event()
        mobula.init(address=str(site.servers[0].directory))
        try:
            fill_histories()
            job = Job()
            work = pool.submit(job.run, stop)
            samples = observe(site, job, lambda: not work.done())
            stop.set()
            work.result()
        finally:
            stop.set()
            mobula.shutdown()
        print(f"{job.rounds} rounds, {len(job.kills)} kills, {job.unrecorded} losses of refs that had no record yet")
        problems = job.failures[:10]
        if job.rounds < 0.9 * ROUNDS_PER_SECOND * SECONDS:
            problems.append(f"the job has fallen behind, with only {job.rounds} rounds")
        if SECONDS >= LEVEL_SECONDS:
            problems += growth(samples)
            if overdue := max(sample["cluster", "overdue"] for sample in samples):
                problems.append(f"{overdue} records of dead nodes were not deleted in time")
            if not samples[-1]["server0", "snapshots MiB"]:
                problems.append("the Raft log was never compacted")
        assert not problems, "\n".join(problems)
