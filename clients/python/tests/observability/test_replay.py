"""Failed tasks are saved by their workers, and run again without a cluster."""

from __future__ import annotations

import copy
import dataclasses
import hashlib
import os
import random
import re
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import numpy
import pytest
from support.eventually import SECONDS
from support.nodes import environment

import mobula
from mobula._debug import task_file
from mobula._library_api import helper_actors
from mobula.exceptions import InvalidArgumentError, RayTaskError
from mobula.stubs import Source

SAMPLES = Path(__file__).parents[4] / "tests" / "vectors" / "saved-tasks"
SAMPLE = SAMPLES / "python-1.task"


@pytest.fixture
def directory(binary: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    monkeypatch.setenv("MOBULA_SAVE_FAILED_TASKS", str(tmp_path / "saved"))
    mobula.init(num_cpus=1)
    yield tmp_path / "saved"
    mobula.shutdown()


def error_of(ref: Any) -> str:
    with pytest.raises(RayTaskError) as raised:
        mobula.get(ref, timeout=SECONDS)
    return str(raised.value)


def file_of(ref: Any) -> Path:
    return Path(re.findall(r"saved for replay on node \w+ \(.*\) as (\S+)", error_of(ref))[0])


def test_a_replay_gets_the_arguments_of_the_failed_attempt(directory: Path) -> None:
    def digest(items: list[float], array: Any, *, data: bytearray) -> None:
        found = hashlib.sha256(repr((items, array.flags.writeable)).encode() + array.tobytes() + data).hexdigest()
        items.clear()
        data[:] = bytes(len(data))
        raise ValueError(found)

    rng = random.Random(1)
    remote = mobula.remote(digest)
    expected = {}
    for _ in range(task_file.FILES_MAX):
        items = [rng.random() for _ in range(rng.randrange(100))]
        array = numpy.frombuffer(rng.randbytes(4 ** rng.randrange(5, 11)), "u2")
        data = bytearray(rng.randbytes(4 ** rng.randrange(10)))
        with pytest.raises(ValueError) as direct:
            digest(copy.copy(items), array, data=copy.copy(data))
        first, second, third = (
            mobula.put(value) if rng.random() < 0.5 else value for value in (items, array.copy(), data)
        )
        ref = remote.remote(first, second, data=third)
        assert str(direct.value) in error_of(ref)
        expected[file_of(ref)] = str(direct.value)
    assert "already has 16 files" in error_of(remote.remote(first, second, data=third))
    mobula.shutdown()
    assert set(directory.iterdir()) == set(expected)
    for path, found in expected.items():
        assert path.stat().st_mode & 0o777 == 0o600
        with pytest.raises(ValueError, match=found):
            mobula.replay(path)
    assert not mobula.is_initialized()


@pytest.mark.parametrize("returns", [2, "dynamic"])
def test_a_generator_that_fails_after_an_item_is_saved(directory: Path, returns: Any) -> None:
    def items() -> Iterator[int]:
        yield 1
        raise ValueError(f"in task {mobula.get_runtime_context().get_task_id()}")

    refs: Any = mobula.remote(items).options(num_returns=returns).remote()
    first, second = refs if returns == 2 else mobula.get(refs)
    assert mobula.get(first) == 1
    with pytest.raises(ValueError, match="in task None"):
        mobula.replay(file_of(second))


def test_only_a_first_failure_is_saved(directory: Path) -> None:
    fail = mobula.remote(lambda x: 1 / 0)
    directory.touch()
    assert re.search("division by zero\nHint: the task was not saved for replay: .*exists", error_of(fail.remote(1)))
    directory.unlink()
    captured = mobula.put(1)
    for ref in (fail.remote([captured]), mobula.remote(lambda: captured / 0).remote()):
        assert "refs or actor handles" in error_of(ref)
    retried = fail.options(max_retries=1, retry_exceptions=True).remote(1)
    assert file_of(fail.remote(retried)) == file_of(retried)
    nested = file_of(mobula.remote(lambda: mobula.get(fail.remote(2))).remote())
    assert set(directory.iterdir()) == {file_of(retried), nested}
    assert mobula.replay(nested, function=mobula.remote(lambda x: (yield x))) == [2]


def test_a_task_that_passes_on_a_time_limit_or_a_crash_is_not_saved(directory: Path) -> None:
    stuck = mobula.remote(time_limit=0.1)(lambda: time.sleep(SECONDS))
    crash = mobula.remote(max_retries=0)(lambda: os._exit(1))
    for child in (stuck, crash):
        caller = mobula.remote(lambda child=child: mobula.get(child.remote()))
        assert "for replay" not in error_of(caller.remote())
    assert not directory.exists()


def test_the_tasks_of_the_runtime_are_not_saved(directory: Path) -> None:
    assert "No module named 'missing'" in error_of(Source("python", "missing", "f()").connect())
    assert "no_such_option" in error_of(
        mobula.remote(helper_actors._create).remote(type("Helper", (), {}), {"no_such_option": 1}, ())
    )
    assert not directory.exists()


def test_the_stored_sample_replays() -> None:
    assert mobula.replay(SAMPLE, function=lambda items, divisor: (items, divisor)) == ([1, 2, 3], 0)
    with pytest.raises(ZeroDivisionError if sys.version_info[:2] == (3, 11) else InvalidArgumentError):
        mobula.replay(SAMPLE)


def test_an_unsuitable_file_is_refused(tmp_path: Path) -> None:
    with pytest.raises(InvalidArgumentError, match=r"was \(items, divisor\) .* now \(divisor, items\)"):
        mobula.replay(SAMPLE, function=lambda divisor, items: None)
    for language in ("Go", "TypeScript"):
        with pytest.raises(InvalidArgumentError, match=f"in a {language} program"):
            mobula.replay(SAMPLES / f"{language.lower()}-1.task")
    with pytest.raises(InvalidArgumentError, match=r"bytecode of Python 3\.9"):
        mobula.replay(
            task_file.write(str(tmp_path), dataclasses.replace(task_file.read(SAMPLE), python={"version": "3.9"}))
        )
    data = SAMPLE.read_bytes()
    for i in range(0, len(data), 7):
        changed = data[:i] + bytes([data[i] ^ 3]) + data[i + 1 :]
        for content, problem in (
            (data[:i], "truncated"),
            (changed, {0: "not a saved task", 7: "format 2", 14: "truncated"}.get(i, "checksum")),
        ):
            (path := tmp_path / f"{i}-{len(content)}").write_bytes(content)
            with pytest.raises(InvalidArgumentError, match=problem):
                mobula.replay(path)


def test_a_large_task_is_not_saved(tmp_path: Path) -> None:
    saved = task_file.read(SAMPLE)
    saved.values.append(saved.values[0]._replace(buffers=[bytes(1 << 20)] * 256))
    with pytest.raises(ValueError, match="256 MiB"):
        task_file.write(str(tmp_path), saved)


PROGRAM = """
import ray, helper

@ray.remote
def shares(total, people):
    left = total - helper.FEE
    yield left / people

ray.init(num_cpus=1, runtime_env={"working_dir": "app"})
ray.get(next(shares.remote(43, 0)))
"""


@pytest.mark.long
def test_pdb_stops_inside_the_function_and_at_its_exception(binary: str, tmp_path: Path) -> None:
    def run(*command: str, commands: str = "") -> subprocess.CompletedProcess[str]:
        env = environment(MOBULA_SAVE_FAILED_TASKS="saved")
        return subprocess.run(
            command,
            input=commands,
            cwd=tmp_path,
            env=env,
            capture_output=True,
            text=True,
            timeout=2 * SECONDS,
            check=False,
        )

    (tmp_path / "app").mkdir()
    (tmp_path / "app" / "main.py").write_text(PROGRAM)
    (tmp_path / "app" / "helper.py").write_text("import ray\nFEE = 1")
    failed = run(sys.executable, "-m", "mobula.ray", "app/main.py")
    (path,) = (tmp_path / "saved").iterdir()
    assert str(path) in failed.stderr
    (tmp_path / "app" / "main.py").unlink()
    done = run(binary, "debug", str(path), commands="args\ncontinue\np left\nquit\n")
    assert done.returncode == 1 and "ZeroDivisionError" in done.stderr, done.stderr
    assert re.search(
        r"-> left = total.*total = 43\npeople = 0.*-> yield left / people\n\(Pdb\) 42", done.stdout, re.DOTALL
    ), done.stdout
