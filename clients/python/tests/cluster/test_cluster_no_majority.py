"""A node reads most records only when it needs them. Its work must go on if the servers then have no majority."""

import secrets
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from support.eventually import SECONDS
from support.nodes import loopback_host, nodes

import mobula
from mobula.util import get_placement_group, placement_group
from mobula.util.scheduling_strategies import PlacementGroupSchedulingStrategy

pytestmark = pytest.mark.long


class ThreeServers:
    def __init__(self, group):
        self._group = group
        for name in ("secret", "server-secret"):
            (group.directory / name).write_text(secrets.token_hex(32))
            (group.directory / name).chmod(0o600)
        addresses = [f"{loopback_host()}:6380" for _ in range(3)]
        self._addresses = ",".join(addresses)
        up = ["up", f"--servers={self._addresses}", "--secret-file=secret", "--server-secret-file=server-secret"]
        with ThreadPoolExecutor() as pool:  # A server is ready only when there is a majority.
            self._servers = list(
                pool.map(lambda i: group.start(f"server{i}", *up, f"--listen={addresses[i]}", "--cpus=0"), range(3))
            )

    def join(self, name, *flags):
        flags = ("--secret-file=secret", "--listen=127.0.0.1", f"--labels=name={name}", *flags)
        return self._group.start(name, "join", self._addresses, *flags)

    def lose_majority(self):
        for server in self._servers[1:]:
            server.kill()


@pytest.fixture
def servers(binary):
    with nodes(binary) as group:
        try:
            yield ThreeServers(group)
        finally:
            mobula.shutdown()


@mobula.remote(num_cpus=0)
def where():
    return mobula.get_runtime_context().get_node_id()


def run_in(group, **options):
    strategy = PlacementGroupSchedulingStrategy(group)
    return mobula.get(where.options(scheduling_strategy=strategy, **options).remote(), timeout=SECONDS)


def test_a_selector_chooses_among_the_hosts_of_a_group(servers):
    hosts = {name: servers.join(name, "--resource=room=1", f"--resource={name}=1") for name in ("a", "b")}
    mobula.init(address=str(servers.join("driver").directory))
    group = placement_group([{"room": 1, name: 1} for name in hosts])
    assert group.wait(SECONDS)
    for name, host in hosts.items():
        assert run_in(group, resources={name: 1}) == host.id
    servers.lose_majority()
    for name, host in hosts.items():
        assert run_in(group, resources={"room": 1}, label_selector={"name": name}) == host.id


def test_a_group_that_was_found_by_its_name_can_be_used(servers):
    @mobula.remote(num_cpus=0, label_selector={"name": "user"})
    class User:
        def find(self):
            self.group = get_placement_group("shared")

        def use(self):
            return run_in(self.group)

    servers.join("user")
    host = servers.join("host")
    mobula.init(address=str(host.directory))
    assert placement_group([{"CPU": 1}], name="shared").wait(SECONDS)
    user = User.remote()
    mobula.get(user.find.remote(), timeout=SECONDS)
    servers.lose_majority()
    assert mobula.get(user.use.remote(), timeout=2 * SECONDS) == host.id


def test_a_node_with_a_gpu_does_not_wait_for_the_other_nodes_before_each_new_function(servers):
    mobula.init(address=str(servers.join("gpu", "--gpus=1").directory))
    mobula.get(where.remote(), timeout=SECONDS)
    servers.lose_majority()
    seconds = []
    for number in range(5):
        began = time.monotonic()
        assert mobula.get(mobula.remote(lambda number=number: number).remote(), timeout=SECONDS) == number
        seconds.append(time.monotonic() - began)
    assert min(seconds) < 3, "each function was deferred for as long as the node allows"
