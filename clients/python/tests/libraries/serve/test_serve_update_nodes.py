"""The loss of a node does not fail a good update, and does not hide a bad one."""

import os
import signal
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest
import support.nodes
from support.eventually import eventually

import mobula
from mobula import serve
from mobula.serve.exceptions import DeployError

pytestmark = [pytest.mark.long, pytest.mark.short_lease]


@pytest.fixture
def member(binary):
    """Starts Serve on a head without CPUs, and gives a function that adds a node."""
    with support.nodes.nodes(binary) as group:
        environment = {"MOBULA_PYTHON": sys.executable}
        head = group.start("head", "up", "--listen", "127.0.0.1", "--cpus", "0", env=environment)
        mobula.init(str(group.directory / "head"))
        serve.start(proxy_location="Disabled")
        yield lambda name: group.start(name, *head.join_arguments(), "--cpus", "4", env=environment)
        mobula.shutdown()


def doomed(directory, waits_in):
    """Returns an application whose replicas write their process ids, and are not ready before the file "go" exists."""

    @serve.deployment(num_replicas=4, health_check_period_s=120, health_check_timeout_s=0.3)
    class Model:
        def __init__(self):
            self.checks = 0
            self.is_first = not (directory / "go").exists()
            (directory / f"pid{os.getpid()}").touch()
            if waits_in == "constructor":
                eventually((directory / "go").exists)

        def check_health(self):
            self.checks += 1
            # A failed check of the trial holds the update until the next periodic check.
            assert not self.is_first or self.checks == 1 or waits_in == "constructor"

    return Model.bind()


@pytest.mark.parametrize("waits_in", ["constructor", "trial"])
@pytest.mark.parametrize("how", ["kill", "down", "freeze"])
def test_a_good_deployment_survives_the_loss_of_the_node_of_all_its_replicas(member, tmp_path, how, waits_in):
    first = member("first")
    with ThreadPoolExecutor(1) as thread:
        update = thread.submit(serve.run, doomed(tmp_path, waits_in), route_prefix=None)
        try:
            eventually(lambda: len(list(tmp_path.glob("pid*"))) == 4)
            pids = [int(path.name.removeprefix("pid")) for path in tmp_path.glob("pid*")]
            member("second")
            assert not update.done()
            if how == "freeze":
                for pid in (first.process.pid, *pids):
                    os.kill(pid, signal.SIGSTOP)
            else:
                getattr(first, how)()
        finally:
            (tmp_path / "go").touch()
        try:
            update.result()
        finally:
            if how == "freeze":
                first.kill()
    assert serve.status().applications["default"].deployments["Model"].replica_states == {"RUNNING": 4}


def test_replicas_that_crash_on_a_living_node_fail_the_update(member):
    @serve.deployment
    class Model:
        checks = 0

        def check_health(self):
            self.checks += 1
            if self.checks > 1:
                os._exit(1)

    member("first")
    with pytest.raises(DeployError, match="2 replicas of Model have failed"):
        serve.run(Model.bind(), route_prefix=None)
