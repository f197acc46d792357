"""Follows "Upgrading" in docs/clusters/maintenance.md, from the release whose program is MOBULA_EARLIER_BINARY."""

import signal
import subprocess
from pathlib import Path

import pytest
from machines import STEPS, Machines, connected, find, start_node
from support.eventually import SECONDS
from support.nodes import nodes

import mobula
from mobula.ray.experimental.internal_kv import _internal_kv_get, _internal_kv_put
from mobula.util import get_placement_group, placement_group
from mobula.util.scheduling_strategies import PlacementGroupSchedulingStrategy

pytestmark = [pytest.mark.long, pytest.mark.short_lease]


@pytest.fixture
def same_protocol(earlier):
    """Whether nodes of both programs can share a cluster. The earlier program's name ends with its commit."""

    def declared(*commit):
        command = ["git", "grep", "-h", "^const protocolVersion = ", *commit, "--", ":/*/cluster/*.go"]
        return subprocess.check_output(command, cwd=Path(__file__).parent, text=True)

    return declared(earlier.rpartition("-")[2]) == declared()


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
