"""An actor has one incarnation at a time beside nodes and servers of a version whose lease is always five seconds."""

import fcntl
import os
import signal

import pytest
from support.nodes import nodes

import mobula

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(("servers", "member"), [("earlier", "current"), ("current", "earlier"), ("current earlier earlier", "current")])
def test_the_actor_of_a_paused_member_stops_before_it_is_restarted(binary, servers, member):
    binaries = {"current": binary, "earlier": os.environ.get("MOBULA_EARLIER_BINARY") or pytest.skip("needs a second build: make upgrade-test")}

    @mobula.remote(resources={"far": 1}, max_restarts=1, max_task_retries=1)
    class Single:
        def __init__(self, path):
            fcntl.flock(os.open(path, os.O_CREAT | os.O_RDWR), fcntl.LOCK_EX | fcntl.LOCK_NB)  # It fails if the previous incarnation runs.

        def node(self):
            return mobula.get_runtime_context().get_node_id()

    with nodes(binary) as group:

        def start(version, *arguments):
            group.binary = binaries[version]
            return group.start(f"node{len(group.started)}", *arguments)

        first, *others = servers.split()
        head = start(first, "up", "--listen=127.0.0.1")
        join = head.join_arguments()
        paused, home = start(member, *join, "--resource=far=1"), start("current", *join)
        for version in others:
            start(version, *join, "--control")
        mobula.init(address=str(home.directory))
        try:
            actor = Single.remote(str(group.directory / "lock"))
            assert mobula.get(actor.node.remote()) == paused.id
            spare = start("current", *join, "--resource=far=1")
            paused.process.send_signal(signal.SIGSTOP)
            os.waitpid(paused.process.pid, os.WUNTRACED)
            if others:  # The next leader does not know the lease that this one has granted.
                head.kill()
            assert mobula.get(actor.node.remote(), timeout=90) == spare.id
        finally:
            mobula.shutdown()
