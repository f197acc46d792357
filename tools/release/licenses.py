"""Collects the licences of the third-party code in the executables."""

from __future__ import annotations

import re
from pathlib import Path

from platforms import PLATFORMS, PROGRAMS
from steps import ReleaseError, run

NAME = "LICENSE-THIRD-PARTY"
"""The file's name in the packages. Python's build tools include a file whose name begins with LICENSE."""

_INTRODUCTION = """\
Mobula's executables contain the following third-party software, without changes.
`go mod download MODULE@VERSION` fetches the source code of each Go module.
"""
_LICENSE_FILE = re.compile(r"(LICEN[CS]E|COPYING|NOTICE|PATENTS)(?!.*\.go$)", re.IGNORECASE)
_MODULE_FORMAT = "{{with .Module}}{{if not .Main}}{{.Path}}@{{.Version}} {{.Dir}}{{end}}{{end}}"


def third_party(source: Path) -> str:
    """Returns the licences of Go, of the modules that are linked on any platform, and of the dashboard's pages."""
    sections = {"The Go standard library": read_licenses(Path(run("go", "env", "GOROOT", cwd=source).strip()))}
    listed = "".join(
        run("go", "list", "-deps", "-f", _MODULE_FORMAT, *PROGRAMS, cwd=source, env=p.go_environment())
        for p in PLATFORMS
    )
    for line in sorted(set(filter(None, listed.splitlines()))):
        module, directory = line.split(" ", 1)
        sections[module] = read_licenses(Path(directory))
    sections["The dashboard's pages"] = read_licenses(source / "services/dashboard/web/dist")
    return _INTRODUCTION + "".join(f"\n{'=' * 80}\n{title}\n{'=' * 80}\n\n{text}\n" for title, text in sections.items())


def read_licenses(directory: Path) -> str:
    """Returns the licences and notices in a directory. Raises ReleaseError if it has none."""
    files = sorted(file for file in directory.iterdir() if file.is_file() and _LICENSE_FILE.match(file.name))
    if not files:
        raise ReleaseError(f"{directory} has no licence file, so its code cannot be distributed")
    return "\n\n".join(file.read_text(encoding="utf-8").strip() for file in files)
