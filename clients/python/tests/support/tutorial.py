"""Follows a page of docs/start as a reader does.

The folder tools/release has a symbolic link to this file, so it imports only the standard library.
"""

from __future__ import annotations

import re
import subprocess
import tempfile
from collections.abc import Mapping
from pathlib import Path


def follow(text: str, directory: Path, env: Mapping[str, str], timeout_s: float) -> None:
    """Saves the files that a text shows, and runs all its shell blocks in one shell.

    It compares the output with what stands below a block.

    A temporary directory replaces /tmp in the commands. The nodes in it are stopped afterwards.
    """
    for name, program in re.findall(
        r"[Ss]ave this program as `([^`]+)`.*?^```\w+\n(.*?)^```$", text, re.MULTILINE | re.DOTALL
    ):
        (directory / name).parent.mkdir(exist_ok=True)
        (directory / name).write_text(program)
    steps = re.findall(r"```sh\n(.*?)```\n(?:<!-- output -->\n)?(?:```text\n(.*?)```)?", text, re.DOTALL)
    assert any(output for _, output in steps), "the text shows no output"
    script = "".join(f"{commands}printf '\\0'\n" for commands, _ in steps)
    # The paths of sockets must be shorter than those below pytest's tmp_path.
    with tempfile.TemporaryDirectory() as nodes:
        try:
            command = ["bash", "-euo", "pipefail", "-c", script.replace("/tmp/", f"{nodes}/")]
            done = subprocess.run(
                command, cwd=directory, env=env, capture_output=True, text=True, timeout=timeout_s, check=False
            )
        finally:
            for node in Path(nodes).iterdir():
                subprocess.run(
                    ["mobula", "down", "--force", "--address", str(node)], env=env, capture_output=True, check=False
                )
    assert done.returncode == 0, f"exit status {done.returncode}\n{done.stdout}\n{done.stderr}"
    for (commands, output), printed in zip(steps, done.stdout.split("\0")[:-1], strict=True):
        assert not output or printed == output, f"{commands}printed {printed!r}, and the page shows {output!r}"
