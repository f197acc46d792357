"""Follows a guide of docs/clusters on real nodes, one block at a time.

A test runs the blocks of shell and Python whose mark ``tested`` names it, and saves the blocks with the mark ``file``.
Shell variables last from block to block. The working directory /app, the default node, /tmp and /shared are in a
temporary directory. The default node stands in for the machine 10.0.0.1.

A block of text directly below a block is its output. These rules cover what differs from run to run:

- Ids, times, sizes, pids and addresses match any value of their kind, and ``…`` matches any text.
- If a later command has an id from such an output, or its first digits, it gets the real id.
- A command that only inspects the cluster is repeated until its output matches, as a reader would repeat it.
- The text after ``(Pdb)`` is typed into the command.
"""

from __future__ import annotations

import contextlib
import json
import os
import re
import shlex
import signal
import subprocess
import tempfile
import time
from pathlib import Path

from support.eventually import SECONDS
from support.manual import BLOCK, ROOT
from support.nodes import environment, loopback_host

TIMEOUT_S = 180

_ID = r"\b(?=[a-f]*\d)[0-9a-f]{8,}\b"
_VARYING = (
    r"\b(?:\d+(?:\.\d+)?(?:ns|µs|ms|s|m|h))+\b",
    r"\b\d+(?:\.\d+)? (?:[KMG]i)?B\b",
    r"\b\d{4}-\d\d-\d\d \d\d:\d\d:\d\d(?:\.\d+)?",
    r"\bpid[ =]\d+",
    r"\b127\.\d+\.\d+\.\d+:\d+",
)
_PART = re.compile("(" + "|".join([_ID, *_VARYING, r"\s*…\s*", r"\s+"]) + ")")
_INSPECTS = re.compile(
    r"(mobula (status|summary|explain|list|task|logs|stack|memory|usage|debug --list|controlplane servers"
    r"|submission (list|status|logs))\b.*\n)+"
)
_TYPED = re.compile(r"(?<=^\(Pdb\) ).*\n", re.MULTILINE)
_OTHER_MACHINE = re.compile(r"\b10\.0\.0\.\d|\.example\b")

# Keeps the nodes small and their dashboards on free ports. A flag of the page comes later, and so takes precedence.
# Each command that joins gets its own address. Otherwise a new server could take the port of one that has stopped.
_WRAPPER = """#!/bin/bash
small=(--cpus=2 --store-bytes=64MiB --dashboard-port=0)
case $1 in
up) exec {binary} up "${{small[@]}}" "${{@:2}}" ;;
join)
  read -r n _ < <(cksum <<<"$*")
  host=127.$((n % 250 + 1)).$((n / 250 % 250 + 1)).$((n / 62500 % 250 + 1))
  exec {binary} join "${{small[@]}}" --listen="$host" "${{@:2}}" ;;
*) exec {binary} "$@" ;;
esac
"""


def match(shown: str, printed: str) -> dict[str, str] | None:
    """Returns the real id for each id that the page shows, or None if the output is not the one shown."""
    pattern = ""
    ids = []
    for part in _PART.split(shown.strip()):
        if re.fullmatch(_ID, part):
            ids.append(part)
            pattern += r"([0-9a-f]{8,})"
        elif part.strip() == "…":
            pattern += ".*?"
        elif part.isspace():
            pattern += r"\s+"
        else:
            pattern += next((kind for kind in _VARYING if re.fullmatch(kind, part)), re.escape(part))
    found = re.fullmatch(pattern, printed.strip(), re.DOTALL)
    return dict(zip(ids, found.groups(), strict=True)) if found else None


class Reader:
    """A terminal in a temporary directory, with its own default node."""

    def __init__(self, directory: Path, binary: str, stand_ins: dict[str, str]) -> None:
        self._directory = directory
        self._binary = binary
        self._stand_ins = {
            "/tmp/": f"{directory}/",
            "/app/": f"{directory}/work/",
            "/shared": f"{directory}/shared",
            "--listen 127.0.0.1": f"--listen {loopback_host()}",
            "--dashboard-host 0.0.0.0": "--dashboard-host 127.0.0.1",
            "RAY_AUTH_TOKEN=…": "RAY_AUTH_TOKEN=$(mobula api-token create --role submit)",
            **stand_ins,
        }
        self._ids: dict[str, str] = {}
        self._groups: list[int] = []
        self.files: dict[str, str] = {}
        for name in ("bin", "run", "shared", "work"):
            (directory / name).mkdir(mode=0o700)
        wrapper = directory / "bin" / "mobula"
        wrapper.write_text(_WRAPPER.format(binary=shlex.quote(binary)))
        wrapper.chmod(0o755)
        self._env = environment(
            HOME=str(directory),
            XDG_RUNTIME_DIR=str(directory / "run"),
            XDG_STATE_HOME=str(directory / "state"),
            BROWSER="true",
            MOBULA_CGROUPS="0",  # Resource isolation would move the process of the test.
        )
        self._env["PATH"] = str(wrapper.parent) + os.pathsep + self._env["PATH"]

    def step(self, commands: str, shown: str | None) -> None:
        """Runs commands, which must succeed and print what the page shows."""
        if shown is None:
            self.run(commands)
            return
        typed = "".join(_TYPED.findall(shown))
        expected = self._adapt(_TYPED.sub("", shown))
        deadline = time.monotonic() + (SECONDS if _INSPECTS.fullmatch(commands) else 0)
        while True:
            try:
                printed = self.run(commands, typed)
                ids = match(expected, printed)
                assert ids is not None, f"{commands}printed\n{printed}\nand the page shows\n{shown}"
            except AssertionError:
                if time.monotonic() >= deadline:
                    raise
                time.sleep(0.2)
            else:
                self._ids.update(ids)
                return

    def run(self, commands: str, typed: str = "") -> str:
        """Saves the new files, runs commands that must succeed, and returns their standard output."""
        work = self._directory / "work"
        while self.files:
            name, text = self.files.popitem()
            (work / name).parent.mkdir(exist_ok=True)
            (work / name).write_text(self._adapt(text))
        commands = re.sub(_ID, lambda shown: self._real_id(shown[0]), commands)
        saved = self._directory / "variables"
        script = f"{self._adapt(commands)}env -0 >{saved}"
        # Programs in the background keep their outputs open, so pipes would never end.
        with tempfile.TemporaryFile("w+") as out, tempfile.TemporaryFile("w+") as err:
            shell = subprocess.Popen(
                ["bash", "-aeuo", "pipefail", "-c", script],
                cwd=work,
                env=self._env,
                stdin=subprocess.PIPE,
                stdout=out,
                stderr=err,
                start_new_session=True,
            )
            if "&\n" in commands:
                self._groups.append(shell.pid)
            try:
                shell.communicate(typed.encode(), TIMEOUT_S)
            except subprocess.TimeoutExpired:
                os.killpg(shell.pid, signal.SIGKILL)
                shell.wait()
            out.seek(0)
            err.seek(0)
            printed = out.read()
            assert shell.returncode == 0, f"{commands}exited with {shell.returncode}\n{printed}\n{err.read()}"
        self._env = dict(variable.split("=", 1) for variable in saved.read_text().split("\0")[:-1])
        return printed

    def close(self) -> None:
        """Stops the programs in the background, and the nodes."""
        for group in self._groups:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(group, signal.SIGKILL)
        for socket in self._directory.rglob("api.sock"):
            command = [self._binary, "down", "--force", f"--address={socket.parent}"]
            subprocess.run(command, env=self._env, capture_output=True, timeout=TIMEOUT_S, check=False)

    def _real_id(self, digits: str) -> str:
        return next((real[: len(digits)] for shown, real in self._ids.items() if shown.startswith(digits)), digits)

    def _adapt(self, text: str) -> str:
        text = re.sub("|".join(map(re.escape, self._stand_ins)), lambda found: self._stand_ins[found[0]], text)
        if "://10.0.0.1" in text:
            url = json.loads((self._directory / "run" / "mobula" / "http-api.json").read_text())["url"]
            text = re.sub(r"://10\.0\.0\.1(:8265)?", url.removeprefix("http"), text)
        assert not _OTHER_MACHINE.search(text), f"this needs another machine:\n{text}"
        return text


def follow(page: str, test: str, binary: str, stand_ins: dict[str, str] | None = None) -> None:
    """Runs the blocks of a page that are marked for a test.

    Args:
        test: the test's ``__file__``.
        stand_ins: further texts of the page, each with the text that replaces it.
    """
    mark = ("tested", Path(test).resolve().relative_to(ROOT).as_posix())
    blocks = list(BLOCK.finditer((ROOT / "docs" / "clusters" / page).read_text()))
    assert any(block.group("mark", "name") == mark for block in blocks), f"{page} has no block for this test"
    # The paths of sockets must be shorter than those below pytest's tmp_path.
    with (
        tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as directory,
        contextlib.closing(Reader(Path(directory).resolve(), binary, stand_ins or {})) as reader,
    ):
        for block in blocks:
            if block["mark"] == "file":
                reader.files[block["name"]] = block["code"]
            elif block.group("mark", "name") == mark and block["language"] == "python":
                reader.files["example.py"] = block["code"]
                reader.step("python example.py\n", block["output"])
            elif block.group("mark", "name") == mark:
                reader.step(block["code"], block["output"])
