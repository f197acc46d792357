"""What Mobula reads of ``uv run``, compared with uv itself."""

from __future__ import annotations

import json
import os
import random
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from mobula._runtime_env import uv_env_file, uv_options, uv_project

PLACES = os.pathsep.join([str(Path(__file__).resolve().parents[4] / ".bin"), os.environ["PATH"]])
UV = shutil.which("uv", path=PLACES) or ""
needs_uv = pytest.mark.skipif(not UV, reason="uv is missing: make setup installs it")


def uv(*arguments: str, cwd: Path | None = None, env: dict[str, str] | None = None) -> str:
    return subprocess.check_output([UV, *arguments], cwd=cwd, env=env, text=True, timeout=240)


def options_of_uv() -> dict[str, bool]:
    """Returns whether each option takes a value. The completions for zsh also have the options that the help hides."""
    found: dict[str, bool] = {}
    for short, name, value in re.findall(r"(?m)^ {2,6}(?:(-\w), )?(--[\w-]+)( <)?", uv("run", "--help")):
        found |= dict.fromkeys(filter(None, (short, name)), bool(value))
    completions = uv("generate-shell-completion", "zsh").partition("\n(run)\n")[2].partition("\n;;")[0]
    hidden = re.findall(r"(?m)^'(?:\([^)]*\))?\*?(--?[\w-]+)([=+]?)\[", completions)
    assert len(found) > 80 and len(hidden) > len(found), "uv's help has another format"
    return found | {name: bool(value) for name, value in hidden}


@needs_uv
def test_every_option_of_uv_run_is_in_one_group_and_takes_its_value() -> None:
    for name, takes_value in options_of_uv().items():
        assert sum(name in group for group in uv_options.GROUPS) == 1, f"add {name} to one group of uv_options"
        want = ([(name, "a")], "b") if takes_value else ([(name, None)], "a")
        assert uv_options.parse(["run", name, "a", "b"]) == want


@needs_uv
@pytest.mark.parametrize(
    ("command", "group"),
    [("sync", uv_options.SELECTING | uv_options.INSTALLING), ("pip install", uv_options.INSTALLING)],
)
def test_uv_accepts_the_options_that_other_nodes_pass_on(command: str, group: frozenset[str]) -> None:
    values = {"--index-strategy": "first-index", "--keyring-provider": "disabled"}
    for name in sorted(group):
        value = values.get(name) or ("a:b=c" if name == "-C" or name.startswith("--config") else "a")
        options, _ = uv_options.parse(["run", name, value, "main.py"]) or ([], "")
        assert "Usage:" in uv(*command.split(), *uv_options.words(options, group), "--help")


@pytest.mark.parametrize(
    ("command", "want"),
    [
        ("run main.py --extra a", ([], "main.py")),
        (
            "--project run run --extra=a --group b -- python",
            ([("--project", "run"), ("--extra", "a"), ("--group", "b")], "python"),
        ),
        ("run -qp3.12 -w a pytest", ([("-q", None), ("-p", "3.12"), ("-w", "a")], "pytest")),
        (
            "--trusted-host a run --config-settings b=c x",
            ([("--trusted-host", "a"), ("--config-settings", "b=c")], "x"),
        ),
        ("--tls-ca-store a run --extra b x", ([("--tls-ca-store", "a"), ("--extra", "b")], "x")),
        ("--new a run --newer=b --extra c x", ([("--new", "a"), ("--newer", "b"), ("--extra", "c")], "x")),
        ("tool run black", None),
        ("-q tool run black", None),
    ],
)
def test_the_options_of_uv_end_at_its_command(command: str, want: object) -> None:
    assert uv_options.parse(command.split()) == want


def test_an_unknown_option_is_named_without_its_value() -> None:
    (problem,) = uv_options.problems([("--locked", None), ("--new", "hunter2"), ("--extra", "gpu")])
    assert "--new" in problem and "hunter2" not in problem


@needs_uv
def test_the_names_in_an_env_file_are_those_that_uv_sets(tmp_path: Path) -> None:
    draw = random.Random(1)
    values = [
        "", "a", "a#b", "a # it's", '"a # b" # "', "'a\nV_INNER=b'", '"a\nV_INNER=\\"\nV_INNER=c"', "a\\'b", "${V_0}",
        "'a'\"b\"", "a=b", '"it\'s"',
    ]  # fmt: skip
    lines = [
        draw.choice(["", "", "export ", "  ", "\n", "# don't V_NO=1\n", "#V_NO=1\n"])
        + f"V_{i}{draw.choice(['=', '=', ' = '])}{draw.choice(values)}"
        + draw.choice(["\n", "\r\n"])
        for i in range(300)
    ]
    (tmp_path / "a.env").write_text(text := "".join(lines))
    said = uv("run", "--no-project", "--python", sys.executable, "--env-file=a.env", "env", "-0", cwd=tmp_path)
    want = {entry.partition("=")[0] for entry in said.split("\0") if entry.startswith("V_")}
    assert len(want) == len(lines) and set(uv_env_file.names(text)) == want


FROM_GIT = """
[project]
name = "{name}"
dynamic = ["version"]
dependencies = {dependencies}

[build-system]
requires = ["hatchling", "hatch-vcs"]
build-backend = "hatchling.build"

[tool.hatch.version]
source = "vcs"
raw-options.search_parent_directories = true
raw-options.git_describe_command = "git describe --long --tags --match {name}-*"
"""
DESCRIBE = f"""
import json, sys
sys.path += {[str(Path(uv_project.__file__).parents[2]), *uv_project.sites()]!r}
from mobula._runtime_env import uv_run
print(json.dumps(uv_run.describe(sys.argv[1], [])[1]))
"""


@needs_uv
@pytest.mark.long
def test_other_nodes_get_the_versions_that_come_from_git(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    root = tmp_path / "project"
    for name, directory in ("shop", root), ("prices", root / "prices"), ("stock", root / "stock"):
        (directory / name).mkdir(parents=True, exist_ok=True)
        (directory / name / "__init__.py").touch()
        dependencies = ["prices", "stock"] if name == "shop" else []
        (directory / "pyproject.toml").write_text(FROM_GIT.format(name=name, dependencies=dependencies))
    with (root / "pyproject.toml").open("a") as file:
        file.write('[tool.uv.sources]\nprices = { path = "prices", editable = true }\nstock = { path = "stock" }\n')
    (root / ".gitignore").write_text(".venv\nuv.lock\n")
    monkeypatch.setenv("MOBULA_CACHE_DIR", str(tmp_path / "cache"))

    def git(*commands: str) -> None:
        for command in commands:
            subprocess.run(
                ["git", "-c", "user.name=a", "-c", "user.email=a@example.org", *command.split()], cwd=root, check=True
            )

    def versions_elsewhere() -> str:
        run = [
            "run",
            "--quiet",
            "--python",
            sys.executable,
            "--reinstall",
            "python",
            "-c",
            DESCRIBE,
            str(tmp_path / "store"),
        ]
        python = uv_project.ensure(json.loads(uv(*run, cwd=root)), "", {**os.environ, "PATH": PLACES}).path
        program = "from importlib.metadata import version; print(*map(version, ['shop', 'prices', 'stock']), end='')"
        return subprocess.check_output([python, "-c", program], text=True)

    git("init -q", "add -A", "commit -q -m first", "tag shop-1.2", "tag prices-3.4", "tag stock-5.6")
    assert versions_elsewhere() == "1.2 3.4 5.6"
    git(
        "commit -q --allow-empty -m second", "tag shop-2.0", "tag prices-4.0", "tag stock-6.0"
    )  # The files stay the same.
    assert versions_elsewhere() == "2.0 4.0 6.0"
