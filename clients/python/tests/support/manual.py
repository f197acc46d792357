"""Runs the Python examples of the manual.

A block of Python that begins with an import starts a program. Any other block continues the program above it.
A block of text directly below a block of Python is what that block must print.

A comment above a block changes that. ``<!-- file: NAME -->`` saves the block beside the page's later programs.
``<!-- tested: PATH -->`` names the test that runs the block, because the block needs a cluster or a server.
"""

import os
import re
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[4]
TIMEOUT_S = 300

BLOCK = re.compile(
    r"^(?:<!-- (?P<mark>\w+)(?:: (?P<name>[^\n]*))? -->\n)?"
    r"```(?P<language>[^\n]*)\n(?P<code>.*?)^```$"
    r"(?:\n\n?```text\n(?P<output>.*?)^```$)?",
    re.MULTILINE | re.DOTALL,
)
# A worker's lines arrive at any time, so they are not part of a block's output.
WORKER_LINE = re.compile(r"^\([^\n]*pid=\d+[^\n]*\n", re.MULTILINE)
LIBRARY_PAGE = re.compile(r"docs/(libraries/|reference/(data|train|tune|serve|rl|buckets)\b|start/serve-a-model)")


@dataclass
class Program:
    place: str
    files: dict[str, str]
    blocks: list[tuple[str, str | None]]  # The code of each block, and its output if the page shows it.

    @property
    def code(self):
        return "\n".join(code for code, _ in self.blocks)


def pages(*, of_libraries):
    """Returns the pages whose programs need the packages of the libraries, or else the other pages."""
    found = [ROOT / "README.md", ROOT / "clients/python/README.md", *sorted((ROOT / "docs").rglob("*.md"))]
    return [page for page in found if bool(LIBRARY_PAGE.match(page.relative_to(ROOT).as_posix())) == of_libraries]


def programs(page):
    text = page.read_text()
    found = []
    files = {}
    for block in BLOCK.finditer(text):
        line = text.count("\n", 0, block.start("code")) + 1
        place = f"{page.parent.name}/{page.name}:{line}" if page.parent != ROOT else f"{page.name}:{line}"
        if block["mark"] == "file":
            files[block["name"]] = block["code"]
        elif block["mark"] == "tested":
            assert (ROOT / block["name"]).is_file(), f"{place} names a test that does not exist"
        elif block["language"] == "python":
            if block["code"].startswith(("import ", "from ")):
                found.append(Program(place, dict(files), []))
            assert found, f"{place} continues a program, but no program stands above it"
            found[-1].blocks.append((block["code"], block["output"]))
    return found


def run_script(script, directory, *arguments, variables=None):
    """Runs a script in a directory, which is also its home, and returns its output. It must succeed."""
    imports_ray = re.search(r"^(from|import) ray\b", script.read_text(), re.MULTILINE)
    command = [sys.executable, *(["-m", "mobula.ray"] if imports_ray else []), str(script), *arguments]
    env = {**os.environ, "HOME": str(directory), **(variables or {})}
    env.pop("MOBULA_ADDRESS", None)
    done = subprocess.run(
        command, cwd=directory, env=env, capture_output=True, text=True, timeout=TIMEOUT_S, check=False
    )
    assert done.returncode == 0, f"exit code {done.returncode}\n{done.stdout}\n{done.stderr}"
    return done.stdout


def run(program, directory, variables=None):
    """Runs a program in an empty directory, and compares the output of each block with the page."""
    for name, text in program.files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)
    script = directory / "example.py"
    script.write_text('print(end="\\0", flush=True)\n'.join(code for code, _ in program.blocks))
    outputs = run_script(script, directory, variables=variables).split("\0")
    assert len(outputs) == len(program.blocks), f"{program.place} has exited before its last block"
    for (code, shown), output in zip(program.blocks, outputs, strict=True):
        printed = WORKER_LINE.sub("", output)
        assert shown in (None, printed), f"{code}\nprinted\n{printed}\nand the page shows\n{shown}"
