"""The Python examples of the manual, of the docstrings and of examples/python work, except those of the libraries."""

from __future__ import annotations

import builtins
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from support import docstrings, manual
from support.tutorial import follow

ROOT = Path(__file__).resolve().parents[4]
TIMEOUT_S = 120

pytestmark = pytest.mark.long(ci=True)

PROGRAMS = [program for page in manual.pages(of_libraries=False) for program in manual.programs(page)]
SOURCES = docstrings.sources(of_libraries=False)


def run(args: list[str]) -> str:
    """Runs a program to its end and returns its output; it must succeed."""
    env = {**os.environ, "PYTHONUNBUFFERED": "1"}
    env.pop("MOBULA_ADDRESS", None)
    done = subprocess.run(
        [sys.executable, *args], capture_output=True, text=True, timeout=TIMEOUT_S, env=env, check=False
    )
    assert done.returncode == 0, f"exit code {done.returncode}\n{done.stdout}\n{done.stderr}"
    return done.stdout


@pytest.mark.usefixtures("binary")
@pytest.mark.parametrize("program", PROGRAMS, ids=lambda program: program.place)
def test_snippet_works(program: manual.Program, tmp_path: Path) -> None:
    for module in re.findall(r"^(?:from|import) (dask|joblib|numpy|opentelemetry)\b", program.code, re.MULTILINE):
        pytest.importorskip(module)
    manual.run(program, tmp_path)


@pytest.mark.usefixtures("binary")
@pytest.mark.parametrize("name", SOURCES)
def test_docstrings_work(name: str, tmp_path: Path) -> None:
    docstrings.run(SOURCES[name], tmp_path)


def test_a_wrong_output_in_a_page_fails(tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    page.write_text("```python\nimport math\n```\n\n```python\nprint(math.isqrt(9))\n```\n```text\n4\n```\n")
    (program,) = manual.programs(page)
    with pytest.raises(AssertionError, match=r"printed\n *3"):
        manual.run(program, tmp_path)


def test_a_wrong_output_in_a_docstring_fails(tmp_path: Path) -> None:
    source = tmp_path / "source.py"
    source.write_text('def f():\n    """\n    >>> 1 + 2\n    4\n    """\n')
    with pytest.raises(AssertionError, match=r"Got:\n *3"):
        docstrings.run(source, tmp_path)


def test_every_exception_of_the_page_is_there() -> None:
    from mobula import exceptions

    page = (ROOT / "docs" / "python" / "errors.md").read_text()
    names = set(re.findall(r"`(\w+Error)`", page)) - {"MyError"}
    assert len(names) > 10
    assert [name for name in sorted(names) if not hasattr(exceptions, name) and not hasattr(builtins, name)] == []


def test_the_first_program_of_the_readme_runs_as_a_program_for_ray(tmp_path: Path) -> None:
    code = manual.programs(ROOT / "README.md")[0].code
    assert run_code(tmp_path, code) == "[0, 1, 4, 9]\n"
    assert run_code(tmp_path, code.replace("mobula", "ray"), "-m", "mobula.ray") == "[0, 1, 4, 9]\n"


def run_code(tmp_path: Path, code: str, *options: str) -> str:
    """Runs a snippet as a script, with options for the interpreter."""
    script = tmp_path / "script.py"
    script.write_text(code)
    return run([*options, str(script)])


@pytest.mark.parametrize("name", ["ray-program.md", "first-cluster.md"])
def test_tutorial_can_be_followed(name: str, binary: str, tmp_path: Path) -> None:
    env = {
        **os.environ,
        "PATH": os.pathsep.join([os.path.dirname(binary), os.path.dirname(sys.executable), os.environ["PATH"]]),
    }
    follow((ROOT / "docs" / "start" / name).read_text(), tmp_path, env, TIMEOUT_S)


EXAMPLES = {
    "hello.py": ([], "25"),
    "actors.py": ([], "Ann has 50 and Bob has 50"),
    "pi.py": (["--tasks", "4", "--points", "20000"], "pi is about 3.1"),
    "parameter_server.py": (["--rounds", "40"], "in step: largest error of a weight 0.0"),
    "map_reduce.py": ([], "words,"),
    "crawler.py": (["--pages", "30"], "30 pages, from Page 0 to Page 29"),
    "batch_prediction.py": (["--batches", "4"], "256 predictions"),
    "game_of_life.py": ([], "equal to the sequential run: True"),
    "pipeline.py": (["--batches", "30"], "as expected: True"),
}


def test_every_example_is_listed() -> None:
    assert {path.name for path in (ROOT / "examples" / "python").glob("*.py")} == set(EXAMPLES)


@pytest.mark.parametrize("name", EXAMPLES)
def test_example_works(name: str) -> None:
    args, expected = EXAMPLES[name]
    assert expected in run([str(ROOT / "examples" / "python" / name), *args])


def test_pi_finishes_with_many_tasks() -> None:
    assert "pi is about 3.1" in run([str(ROOT / "examples" / "python" / "pi.py"), "--tasks", "1001", "--points", "100"])


def test_the_parameter_server_converges_with_many_workers() -> None:
    output = run([str(ROOT / "examples" / "python" / "parameter_server.py"), "--workers", "20"])
    assert "asynchronous: largest error of a weight 0." in output


@pytest.mark.parametrize("parts", ["1", "3"])
def test_map_reduce_counts_the_same_with_any_number_of_parts(parts: str, tmp_path: Path) -> None:
    (tmp_path / "first.py").write_text("red green red")
    (tmp_path / "second.py").write_text("red green blue")
    output = run([str(ROOT / "examples" / "python" / "map_reduce.py"), "--directory", str(tmp_path), "--parts", parts])
    assert [line.strip() for line in output.splitlines()] == [
        "3 red",
        "2 green",
        "1 blue",
        "2 files, 3 words, 6 in all",
    ]


@pytest.mark.parametrize(
    ("name", "flag"),
    [
        ("batch_prediction.py", "--predictors"),
        ("batch_prediction.py", "--size"),
        ("crawler.py", "--pages"),
        ("game_of_life.py", "--tiles"),
        ("map_reduce.py", "--maps"),
        ("map_reduce.py", "--parts"),
        ("parameter_server.py", "--workers"),
        ("pi.py", "--points"),
        ("pi.py", "--tasks"),
        ("pipeline.py", "--in-flight"),
    ],
)
def test_example_refuses_a_count_of_zero(name: str, flag: str) -> None:
    command = [sys.executable, str(ROOT / "examples" / "python" / name), flag, "0"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    assert done.returncode == 2
    assert re.search(f"error: .*{flag}.* must be at least 1", done.stderr)
