"""An error that nobody will read reaches the driver's output once, and no other error does."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

PROGRAM = """
import os, sys, threading
import mobula
from mobula._program import logs
from mobula.cluster_utils import Cluster
from mobula.util.multiprocessing import Pool

folder, tests = sys.argv[1:]
sys.path.append(tests)
from support.eventually import eventually

logs._ERRORS_MAX = 1000  # The usual limit would hide some of the expected errors, and any that is shown twice.
output = os.path.join(folder, "output")
cluster = Cluster(initialize_head=True, head_node_args={"num_cpus": 2})
cluster.add_node(num_cpus=2, resources={"far": 100})
mobula.init(address=cluster.address)
FAR = {"resources": {"far": 1}}


def shown(*names):
    eventually(lambda: all(f"<{name}>" in open(output).read() for name in names), f"the errors {names}", 90)


def read(ref):
    try:
        mobula.get(ref)
    except mobula.exceptions.RayError:
        return
    raise AssertionError("it has not failed")


@mobula.remote(num_cpus=0, max_retries=0)
def fail(name, *_):
    raise KeyError(f"<{name}>")


@mobula.remote(num_cpus=0)
def items(name):
    yield 1
    raise KeyError(f"<{name}>")


@mobula.remote(num_cpus=0)
def run(function):
    return function()


@mobula.remote(num_cpus=0)
class Actor:
    def __init__(self, name=None, how="raises"):
        if how == "restarts" and not mobula.get_runtime_context().was_current_actor_reconstructed:
            return
        if how == "crashes":
            os._exit(71)
        if how == "exits":
            mobula.exit_actor()
        if how == "waits":
            threading.Event().wait()
        if name:
            raise KeyError(f"<{name}>")

    def run(self, function=int):
        self.kept = function()


# None of these may be shown.
for options in {}, FAR:
    read(Actor.options(**options).remote("read").run.remote())
mobula.get(run.remote(lambda: read(Actor.remote("read in a task").run.remote())))
first, _ = fail.options(num_returns=2).remote("one result was read")
read(first)
read(mobula.get(run.remote(lambda: fail.remote("returned"))))
read(mobula.get(run.remote(lambda: [fail.remote("returned in a list") for _ in range(2)])))
mobula.get(run.remote(lambda refs=[fail.remote("sent")]: read(refs)))
exits, killed = Actor.remote(how="exits"), Actor.remote(how="waits")
killed.run.remote()
mobula.kill(killed)
mobula.cancel(run.remote(lambda: threading.Event().wait()), force=True)
with Pool(1, initializer=lambda: {}["<library>"]) as pool:
    pool.apply_async(int).wait()
del first, _

kept = [Actor.remote("constructor"), Actor.options(**FAR).remote("far constructor"), Actor.remote(how="crashes")]
kept.append(Actor.remote(fail.remote("argument of a constructor")))
kept += [held := Actor.remote("held call"), held.run.remote()]
for _ in range(3):
    (called := Actor.remote("dropped calls") if _ == 0 else called).run.remote()
for name, options in ("restart", {}), ("far restart", FAR):
    kept.append(Actor.options(max_restarts=1, **options).remote(name, "restarts"))
    mobula.get(kept[-1].run.remote())
    mobula.kill(kept[-1], no_restart=False)
kept.append(mobula.get(run.options(**FAR).remote(lambda: Actor.remote("created by a task"))))
shown("constructor", "far constructor", "restart", "far restart", "created by a task", "held call", "dropped calls")
shown("argument of a constructor")
kept[0].run.remote()
eventually(lambda: "code 71" in open(output).read(), "the error of the crash", 90)

fail.options(num_returns=2).remote("two results")
argument = fail.remote("argument")
for _ in range(2):
    fail.remote("unreached", argument)
items.remote("stream")
mobula.get(run.remote(lambda: fail.remote("in a task") and None))
actor = Actor.remote()
mobula.get(actor.run.remote(lambda: fail.remote("in an actor") and None))
shown("two results", "argument", "stream", "in a task", "in an actor")
read(kept[0].run.remote())  # So its earlier call has failed too, which must not repeat the constructor's error.
mobula.shutdown()
cluster.shutdown()
"""


@pytest.mark.long
@pytest.mark.usefixtures("binary")
def test_each_unread_error_is_shown_once(tmp_path):
    (tmp_path / "program.py").write_text(PROGRAM)
    with (tmp_path / "output").open("w") as output:
        command = [sys.executable, tmp_path / "program.py", tmp_path, Path(__file__).parents[1]]
        done = subprocess.run(command, stdout=output, stderr=output, timeout=280, check=False)
    text = (tmp_path / "output").read_text()
    assert done.returncode == 0, text
    expected = {
        *("constructor", "far constructor", "restart", "far restart", "created by a task", "held call"),
        *("dropped calls", "argument of a constructor", "two results", "argument", "stream", "in a task"),
        "in an actor",
    }
    assert set(re.findall(r"KeyError: '<(.*?)>'", text)) == expected, text
    assert text.count("Unhandled error") == len(expected) + 1, text  # The crashed constructor has raised nothing.
