"""Follows "Upgrading" in docs/clusters/maintenance.md, from the release whose program is MOBULA_EARLIER_BINARY."""

import contextlib
import functools
import os
import signal
import subprocess
from pathlib import Path

import pytest
from support.eventually import SECONDS, eventually
from support.nodes import Node, environment, loopback_host, nodes

import mobula
from mobula.ray.experimental.internal_kv import _internal_kv_get, _internal_kv_put
from mobula.util import get_placement_group, placement_group
from mobula.util.scheduling_strategies import PlacementGroupSchedulingStrategy

pytestmark = [pytest.mark.long, pytest.mark.short_lease]

STEPS = 'cannot share a cluster. To upgrade it, run "mobula backup FILE", stop all its nodes'


@pytest.fixture
def earlier():
    return os.environ.get("MOBULA_EARLIER_BINARY") or pytest.skip("needs a second build: make upgrade-test")


@pytest.fixture
def same_protocol(earlier):
    """Whether nodes of both programs can share a cluster. The earlier program's name ends with its commit."""

    def declared(*commit):
        command = ["git", "grep", "-h", "^const protocolVersion = ", *commit, "--", ":/*/cluster/*.go"]
        return subprocess.check_output(command, cwd=Path(__file__).parent, text=True)

    return declared(earlier.rpartition("-")[2]) == declared()


@functools.cache
def small_node(program):
    """Returns the flags of a small node that takes no fixed port. The first releases have no dashboard."""
    usage = subprocess.run(
        [program, "up", "--help"], capture_output=True, text=True, timeout=SECONDS, check=True
    ).stdout
    return ["--cpus=1", "--store-bytes=32MiB", *(["--dashboard-port=0"] if "--dashboard-port" in usage else [])]


def start_node(group, program, name, *arguments):
    variables = environment(XDG_CACHE_HOME=str(group.directory / f"{name}-cache"))
    group.started.append(
        Node(program, group.directory / name, *arguments, *small_node(program), env=variables, cwd=group.directory)
    )
    return group.started[-1]


class Machines:
    """Starts the node of each machine with the same arguments and directory every time, and with the program that the
    test chooses.
    """

    def __init__(self, group):
        self.group = group
        self.arguments = {}
        self.nodes = {}

    def add(self, name, *arguments):
        self.arguments[name] = (*arguments, f"--listen={loopback_host()}", f"--resource={name}=2")

    def start(self, program, *names):
        for name in names:
            self.nodes[name] = start_node(self.group, program, name, *self.arguments[name])

    def stop(self, *names):
        for name in names:
            self.nodes[name].stop()

    def is_refused(self, program, name):
        command = [program, *self.arguments[name], f"--dir={self.group.directory / name}", *small_node(program)]
        done = subprocess.run(command, env=environment(), capture_output=True, text=True, timeout=SECONDS, check=False)
        assert done.returncode != 0
        assert STEPS in done.stderr
        assert "empty directory" not in done.stderr

    def await_voters(self, count):
        eventually(
            lambda: self.nodes["first"].run("controlplane", "servers").stdout.count("voting") == count,
            "all servers to vote",
        )


@contextlib.contextmanager
def connected(node):
    mobula.init(address=str(node.directory), namespace="kept")
    try:
        yield
    finally:
        mobula.shutdown()


def node_of_task(**options):
    return mobula.get(
        mobula.remote(lambda: mobula.get_runtime_context().get_node_id()).options(**options).remote(), timeout=SECONDS
    )


def create_counter():
    @mobula.remote(num_cpus=0, lifetime="detached", max_restarts=-1, max_task_retries=-1, resources={"member": 0.5})
    class Counter:
        def __init__(self, count):
            self.count = count

        def add(self):
            self.count += 1
            return self.count

    counter = Counter.options(name="counter").remote(10)
    assert mobula.get([counter.add.remote(), counter.add.remote()], timeout=SECONDS) == [11, 12]


def find(lookup, name):
    """Waits until the cluster has restarted the actor or group with that name."""

    def found():
        with contextlib.suppress(ValueError):
            return lookup(name) is not None
        return False

    eventually(found, f"the restart of {name}")
    return lookup(name)


def test_a_stopped_cluster_starts_again_whole_and_protocols_never_mix(binary, earlier, same_protocol):
    with nodes(binary) as group:
        machines = Machines(group)
        machines.add("first", "up", "--shards=2")
        machines.start(earlier, "first")
        join = machines.nodes["first"].join_arguments()
        for name, flags in {"second": ["--control"], "third": ["--control"], "member": [], "late": []}.items():
            machines.add(name, *join, *flags)
        machines.start(earlier, "second", "third", "member")
        machines.await_voters(3)
        ids = {name: node.id for name, node in machines.nodes.items()}
        with connected(machines.nodes["first"]):
            _internal_kv_put("model", "version 1")
            create_counter()
            mobula.get(placement_group([{"member": 0.5}], name="group", lifetime="detached").ready(), timeout=SECONDS)

        if same_protocol:
            machines.start(binary, "late")
            with connected(machines.nodes["late"]):
                assert node_of_task(resources={"first": 1}) == ids["first"]
            machines.stop("late", "third")
            machines.start(binary, "third")
        else:
            machines.is_refused(binary, "late")
            machines.stop("third")
            machines.is_refused(binary, "third")
            machines.start(earlier, "third")  # The refusal has harmed neither the cluster nor the directory.
        machines.await_voters(3)

        machines.stop("member", "third", "second", "first")
        machines.start(binary, "first", "second")
        if not same_protocol:
            machines.is_refused(earlier, "third")
            machines.is_refused(earlier, "member")
        machines.start(binary, "third", "member")
        machines.await_voters(3)
        with connected(machines.nodes["first"]):
            assert {name: node_of_task(resources={name: 1}) for name in ids} == ids
            assert _internal_kv_get("model") == b"version 1"
            assert mobula.get(find(mobula.get_actor, "counter").add.remote(), timeout=SECONDS) == 11
            if earlier.endswith("688c983"):
                return  # That release does not store placement groups.
            in_group = PlacementGroupSchedulingStrategy(find(get_placement_group, "group"))
            assert node_of_task(resources={"member": 0.5}, num_cpus=0, scheduling_strategy=in_group) == ids["member"]


def test_an_upgraded_server_accepts_an_earlier_member_only_with_the_same_protocol(binary, earlier, same_protocol):
    with nodes(binary) as group:
        machines = Machines(group)
        machines.add("first", "up")
        machines.start(earlier, "first")
        machines.add("member", *machines.nodes["first"].join_arguments())
        machines.start(earlier, "member")
        member = machines.nodes["member"]
        if same_protocol:
            machines.stop("member", "first")
            machines.start(binary, "first")
            machines.start(earlier, "member")
            with connected(machines.nodes["first"]):
                assert node_of_task(resources={"member": 1}) == member.id
        else:
            member.process.send_signal(signal.SIGSTOP)  # It must not notice that its server has stopped.
            machines.nodes["first"].kill()
            machines.start(binary, "first")
            member.process.send_signal(signal.SIGCONT)
            assert member.process.wait(SECONDS) != 0
            assert STEPS in member.log()


def test_a_standalone_node_starts_again_with_its_records(binary, earlier):
    with nodes(binary) as group:
        before = start_node(group, earlier, "alone", "up")
        with connected(before):
            job = mobula.get_runtime_context().get_job_id()
        before.stop()
        after = start_node(group, binary, "alone", "up")
        assert after.id == before.id
        assert job in after.must("list", "jobs", "--json")
        with connected(after):
            assert node_of_task() == before.id
