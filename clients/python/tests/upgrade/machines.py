"""The nodes of a cluster that a test starts with the programs of different releases."""

import contextlib
import functools
import subprocess

from support.eventually import SECONDS, eventually
from support.nodes import Node, environment, loopback_host

import mobula

STEPS = 'cannot share a cluster. To upgrade it, run "mobula backup FILE", stop all its nodes'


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


def find(lookup, name):
    """Waits until the cluster has restarted the actor or group with that name."""

    def found():
        with contextlib.suppress(ValueError):
            return lookup(name) is not None
        return False

    eventually(found, f"the restart of {name}")
    return lookup(name)
