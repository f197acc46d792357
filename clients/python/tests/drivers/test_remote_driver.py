"""A driver that reaches its node only through the gateway. `make remote-test` runs other tests that way."""

from __future__ import annotations

import gc
import os
import signal
import subprocess
import sys
import textwrap
import threading
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import numpy
import pytest
from support.eventually import SECONDS, eventually
from support.nodes import Node, environment, nodes

import mobula
from mobula import _values
from mobula._session import opening
from mobula._session.process import process
from mobula._session.store import layout
from mobula.exceptions import GetTimeoutError, RayError

pytestmark = pytest.mark.needs("unpatched client")

MIB = 1 << 20

# What macOS lacks is removed or forbidden before the package is imported.
WITHOUT_LINUX = """
import os, select, socket, sys
for module, names in (
    (os, "memfd_create posix_fallocate pipe2 eventfd pidfd_open sched_getaffinity sched_setscheduler O_TMPFILE O_PATH"),
    (select, "epoll"),
    (socket, "MSG_CMSG_CLOEXEC SO_PEERCRED"),
):
    for name in names.split():
        vars(module).pop(name, None)

def audit(event, arguments):
    if event in ("open", "os.listdir") and str(arguments[0]).startswith(("/proc", "/sys", "/dev/shm")) or (
        event == "ctypes.dlsym" and arguments[1] in ("memfd_create", "prctl", "syscall")
    ):
        os.write(2, f"only Linux has {arguments}".encode())
        os._exit(3)

sys.addaudithook(audit)
"""


@pytest.fixture(scope="module")
def head(binary: str) -> Iterator[Node]:
    with nodes(binary) as group:
        yield group.start("head", "up", env={"MOBULA_PYTHON": sys.executable, "ON_THE_NODE": "yes"})


@pytest.fixture
def address(head: Node, monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    for name in os.environ.keys() - environment().keys():
        monkeypatch.delenv(name)
    monkeypatch.setenv("RAY_AUTH_TOKEN", head.token)
    yield head.url.replace("http", "mobula")
    mobula.shutdown()


def run(directory: Path, program: str, *runner: str, **variables: str) -> str:
    (directory / "main.py").write_text(textwrap.dedent(program))
    command = [sys.executable, *runner, "main.py"]
    done = subprocess.run(
        command,
        cwd=directory,
        env=os.environ | variables,
        capture_output=True,
        text=True,
        timeout=3 * SECONDS,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


def await_downloads() -> None:
    """Waits for the threads of finished downloads, which keep their copies alive until they exit."""
    eventually(
        lambda: all(thread.name != "mobula-download" for thread in threading.enumerate()),
        "the exit of the threads that download",
    )


def test_a_program_runs_with_its_own_modules_and_without_anything_of_linux(address: str, tmp_path: Path) -> None:
    for path, text in {"app/shipped.py": "X = 1", "app/notes.txt": "read", "library/__init__.py": "X = 2"}.items():
        (tmp_path / path).parent.mkdir(exist_ok=True)
        (tmp_path / path).write_text(text)
    program = """
        import numpy, mobula
        from mobula.util import placement_group, state

        def surroundings():
            import library, shipped
            print("from a worker")
            return shipped.X, library.X, open("notes.txt").read(), *map(os.environ.get,
                ("ON_THE_NODE", "ON_THE_LAPTOP", "GIVEN", "MORE"))

        @mobula.remote(num_cpus=0)
        class Doubler:
            def each(self, array):
                yield from (array * 2, array[:2] * 2)

        mobula.init(runtime_env={"working_dir": ".", "py_modules": ["../library"], "env_vars": {"GIVEN": "a"}})
        print(mobula.get(mobula.remote(surroundings).options(runtime_env={"env_vars": {"MORE": "b"}}).remote()))
        array, actor = numpy.arange(300_000), Doubler.options(name="doubler").remote()
        large, small = mobula.get(list(mobula.get_actor("doubler").each.remote(array)))
        assert (large == array * 2).all() and not large.flags.writeable
        assert large.ctypes.data % 64 == 0 and list(small) == [0, 2]
        mobula.get(placement_group([{"CPU": 1}]).ready())
        assert [row.name for row in state.list_actors(filters=[("state", "=", "ALIVE")])] == ["doubler"]
        assert mobula.nodes()[0]["NodeManagerAddress"] == "127.0.0.1"
    """
    output = run(
        tmp_path / "app", WITHOUT_LINUX + textwrap.dedent(program), MOBULA_ADDRESS=address, ON_THE_LAPTOP="yes"
    )
    assert "(1, 2, 'read', 'yes', None, 'a', 'b')" in output
    assert "from a worker" in output


def test_a_program_for_ray_connects_and_its_workers_lack_the_modules_that_it_did_not_send(
    address: str, tmp_path: Path
) -> None:
    (tmp_path / "unsent.py").write_text("class Thing: pass")
    program = """
        import importlib.util, ray, unsent

        @ray.remote
        def finds():
            import ray
            return ray.__commit__, importlib.util.find_spec("unsent")

        print(ray.get(finds.remote()))
        in_code = ray.remote(lambda: unsent.Thing()).remote()
        in_argument = ray.remote(lambda _: None).remote(unsent.Thing())
        for ref in (in_code, in_argument, ray.remote(lambda: __import__("unsent")).remote()):
            try:
                ray.get(ref)
            except Exception as error:
                print(str(error).count("'working_dir'") or error)
    """
    assert (
        run(tmp_path, program, "-m", "mobula.ray", RAY_ADDRESS=address.replace("mobula", "ray"))
        == "('mobula', None)\n1\n1\n1\n"
    )


def test_large_values_pass_through_a_small_store_and_its_disk(address: str) -> None:
    with mobula.init(address):
        refs = [mobula.put(numpy.full(6 * MIB, i, "uint8")) for i in range(3)]
        assert [int(array[-1]) for array in mobula.get([*refs, refs[0]])] == [0, 1, 2, 0]
        # The node must spill what this driver has pinned.
        refs += [mobula.put(numpy.full(6 * MIB, i, "uint8")) for i in range(3, 7)]
        assert [int(mobula.get(ref)[-1]) for ref in refs] == list(range(7))
        assert mobula.get(mobula.put(bytes(40 * MIB))) == bytes(40 * MIB)
        inner = mobula.get(mobula.put([bytes(MIB), mobula.put("inside")]))[1]
        assert mobula.get(inner) == "inside"
        assert mobula.put(bytes(MIB)).future().result(SECONDS) == bytes(MIB)


def test_a_copy_is_reused_while_it_has_a_view_and_a_timeout_includes_the_download(address: str) -> None:
    with mobula.init(address):
        ref = mobula.put(numpy.ones(MIB, "uint8"))
        view = mobula.get(ref)
        relay = process.node._process
        await_downloads()
        relay.send_signal(signal.SIGSTOP)
        try:
            os.waitpid(relay.pid, os.WUNTRACED)
            assert numpy.shares_memory(mobula.get(ref, timeout=0.01), view)
            del view
            gc.collect()
            with pytest.raises(GetTimeoutError):
                mobula.get(ref, timeout=0.01)
        finally:
            relay.send_signal(signal.SIGCONT)
        assert mobula.get(ref).sum() == MIB
    eventually(lambda: relay.poll() is not None, "the exit of the relay")


def test_transfers_fail_when_the_relay_is_gone(address: str) -> None:
    with mobula.init(address):
        ref = mobula.put(bytes(MIB))
        mobula.get(ref)
        await_downloads()
        relay = process.node
        relay._process.kill()
        relay._process.wait()
        for transfer in (lambda: mobula.get(ref), lambda: mobula.put(bytes(MIB))):
            with pytest.raises(RayError, match=f"the connection to the cluster at {address} ended"):
                transfer()
    assert not os.path.exists(relay.directory)


def test_init_says_why_it_cannot_connect(address: str, monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(ValueError, match="mobula://"):
        mobula.init("mobula://")
    with monkeypatch.context() as patch, pytest.raises(mobula.exceptions.AuthenticationError, match="token"):
        patch.setenv("RAY_AUTH_TOKEN", "wrong" * 8)
        mobula.init(address)
    with (
        monkeypatch.context() as patch,
        pytest.raises(ConnectionError, match=rf"Python 3\.99.* is Python 3\.{sys.version_info[1]}"),
    ):
        patch.setattr(opening, "sys", SimpleNamespace(version_info=(3, 99, 0)))
        mobula.init(address)
    assert not mobula.is_initialized()


@pytest.mark.parametrize(
    "option",
    [
        {"num_cpus": 0},
        {"labels": {"a": "b"}},
        {"_temp_dir": "/"},
        {"dashboard_port": 0},
        {"_metrics_export_port": 0},
        {"allow_multiple": True},
    ],
    ids=lambda option: next(iter(option)),
)
def test_an_option_for_a_node_is_refused(address: str, option: dict[str, Any]) -> None:
    with pytest.raises(ValueError, match=next(iter(option))):
        mobula.init(address, **option)


def test_the_parts_of_a_stored_value_are_its_layout() -> None:
    packed = _values.pack([numpy.arange(n, dtype="uint8") for n in (70_001, 65_536, 80_003)])
    assert len(packed.buffers) == 3
    memory = numpy.zeros(layout.stored_size(packed), "uint8")
    layout.write_stored(packed, memory.data, memory.ctypes.data)
    assert b"".join(layout.stored_parts(packed)) == memory.tobytes()
