"""Programs from their first line to their last: each runs in a process of its own."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest
from support.eventually import eventually
from support.measuring import needs_a_bare_interpreter
from support.proc import PROC

_SRC = str(Path(__file__).resolve().parents[2] / "src")


@pytest.fixture
def run(binary: str, tmp_path: Path):  # type: ignore[no-untyped-def]
    def start(program: str, **env: str) -> subprocess.Popen[str]:
        script = tmp_path / "program.py"
        script.write_text(textwrap.dedent(program))
        environ = {
            **os.environ,
            "PYTHONPATH": os.pathsep.join([_SRC, os.environ.get("PYTHONPATH", "")]),
            "MOBULA_BINARY": binary,
            **env,
        }
        return subprocess.Popen(
            [sys.executable, str(script)],
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            env=environ,
            cwd=tmp_path,
        )

    def run(program: str, status: int = 0, **env: str) -> tuple[str, str]:
        process = start(program, **env)
        out, err = process.communicate(timeout=60)
        assert process.returncode == status, err
        return out, err

    run.start = start  # type: ignore[attr-defined]
    return run


def test_the_first_use_starts_a_node_that_ends_with_the_program(run) -> None:  # type: ignore[no-untyped-def]
    out, err = run(
        """
        import mobula, os
        assert not mobula.is_initialized()
        print(mobula.get(mobula.put(1)))
        assert mobula.is_initialized()
        print(mobula._session.process.process.session.node_pid)
        """
    )
    value, pid = out.split()
    assert value == "1"
    assert err == ""
    assert not os.path.exists(f"{PROC}/{pid}")


@pytest.mark.long
def test_a_session_can_be_ended_and_another_begun(run) -> None:  # type: ignore[no-untyped-def]
    out, _ = run(
        """
        import mobula, pytest

        @mobula.remote
        def f(): return 1

        @mobula.remote
        class A:
            def m(self): return 2

        old = None
        for _ in range(2):
            with mobula.init(num_cpus=1, namespace="n") as ctx:
                assert ctx.address_info["node_id"] == mobula.get_runtime_context().get_node_id()
                assert ctx["node_id"] and ctx.dashboard_url == ""
                assert mobula.cluster_resources()["CPU"] == 1
                assert mobula.nodes()[0]["Alive"] and mobula.nodes()[0]["Resources"]["CPU"] == 1
                with pytest.raises(RuntimeError, match="init twice"):
                    mobula.init()
                mobula.init(ignore_reinit_error=True)
                a = A.remote()
                print(mobula.get([f.remote(), a.m.remote()]))
                mobula.timeline("timeline.json")
                if old is not None:
                    with pytest.raises(mobula.exceptions.RayActorError):
                        mobula.get(old.m.remote())
                    with pytest.raises(mobula.exceptions.ActorHandleNotFoundError):
                        mobula.kill(old)
                old = a
            assert not mobula.is_initialized()
            mobula.shutdown()
        """
    )
    assert out == "[1, 2]\n[1, 2]\n"


@pytest.mark.long
def test_equal_lines_of_many_workers_are_shown_once(run) -> None:  # type: ignore[no-untyped-def]
    program = """
        import mobula
        from mobula._program import logs
        logs._WINDOW_S = 3600  # Only lines within this time of each other are combined.
        mobula.init(num_cpus=4)

        @mobula.remote
        class A:
            def say(self): print("the same line")

        actors = [A.remote() for _ in range(4)]
        mobula.get([a.say.remote() for a in actors])
        """
    out, _ = run(program)
    assert out.count("the same line") == 2, out
    assert "[repeated 3x across cluster]" in out
    assert "\033" not in out, "what goes into no terminal has no colours"
    out, _ = run(program, RAY_DEDUP_LOGS="0")
    assert out.count("the same line") == 4


def test_ctrl_c_interrupts_a_get_and_leaves_nothing_behind(run) -> None:  # type: ignore[no-untyped-def]
    process = run.start(
        """
        import mobula, os, time
        mobula.init(num_cpus=1)

        @mobula.remote
        def slow():
            print("pid", os.getpid(), flush=True)
            time.sleep(600)

        mobula._session.process.process.session
        print("node", mobula._session.process.process.session.node_pid, flush=True)
        try:
            mobula.get(slow.remote())
        except KeyboardInterrupt:
            print("interrupted", flush=True)
        """
    )
    lines = []
    for line in process.stdout:
        lines.append(line)
        if ") pid " in line:
            break
    node = int(lines[0].split()[1])
    worker = int(lines[1].split()[-1])
    process.send_signal(signal.SIGINT)
    out, err = process.communicate(timeout=60)
    assert out == "interrupted\n"
    assert err == ""
    assert not os.path.exists(f"{PROC}/{node}") and not os.path.exists(f"{PROC}/{worker}")


def test_a_program_that_is_killed_leaves_nothing_behind(run) -> None:  # type: ignore[no-untyped-def]
    process = run.start(
        """
        import mobula, os, time
        mobula.init(num_cpus=1)

        @mobula.remote
        def pid(): return os.getpid()

        print(mobula._session.process.process.session.node_pid, mobula.get(pid.remote()), flush=True)
        time.sleep(3600)
        """
    )
    pids = [int(p) for p in process.stdout.readline().split()]
    process.kill()
    process.communicate()
    eventually(lambda: not any(os.path.exists(f"{PROC}/{p}") for p in pids), "the exit of the node and its workers")


@pytest.mark.long
@pytest.mark.needs("local driver")
def test_shutdown_waits_for_a_stalled_node_and_prints_the_last_lines(run) -> None:  # type: ignore[no-untyped-def]
    out, _ = run(
        """
        import mobula, os, signal, threading
        from mobula._session.process import process
        mobula.init(num_cpus=1)
        @mobula.remote
        def speak(node_pid):
            with open("pipe", "w"):
                os.kill(node_pid, signal.SIGSTOP)
                print("last words", flush=True)
        os.mkfifo("pipe")
        node = process.node
        speak.remote(node.pid)
        with open("pipe") as pipe:
            pipe.read()
        threading.Timer(8, node.process.send_signal, (signal.SIGCONT,)).start()
        mobula.shutdown()
        print("status", node.poll())
        """
    )
    assert "last words" in out and out.endswith("status 0\n"), out


@needs_a_bare_interpreter
@pytest.mark.needs("unpatched client")
def test_import_is_light(run) -> None:  # type: ignore[no-untyped-def]
    out, _ = run(
        "import sys, mobula; print([m for m in ('numpy', 'asyncio', 'inspect', 'logging', 'json') if m in sys.modules])"
    )
    assert out == "[]\n"
