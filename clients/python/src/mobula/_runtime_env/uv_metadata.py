"""Shows uv the packages that a virtual environment inherits.

uv looks only into the environment's own directory, so it would install every dependency again, in its newest version.
While uv runs, that directory therefore has a copy of the metadata of each inherited package. uv keeps a package that
satisfies the request, as pip does. Otherwise it uninstalls the copy, which lists only its own files, and installs
another version.
"""

from __future__ import annotations

import contextlib
import importlib.metadata
import json
import re
import shutil
import subprocess
from collections.abc import Iterator, Mapping
from pathlib import Path

_MARK = "inherited-by-mobula"
_VERSION = re.compile(r"(\d+!)?\d+(\.\d+)*((a|b|rc)\d+)?(\.post\d+)?(\.dev\d+)?(\+[a-z0-9]+(\.[a-z0-9]+)*)?")
"""The normal form of a version. uv refuses an environment in which any package has an invalid version."""


@contextlib.contextmanager
def shown(python: str, site: str, variables: Mapping[str, str]) -> Iterator[None]:
    """Copies the metadata of what an interpreter inherits into its directory of packages.

    The copy exists for the duration of a ``with`` block.
    """
    asked = [python, "-P", "-c", "import json, sys; print(); print(json.dumps(sys.path))"]
    path = json.loads(
        subprocess.run(asked, env=dict(variables), capture_output=True, check=True).stdout.splitlines()[-1]
    )
    seen = {_name(package) for package in importlib.metadata.distributions(path=[site]) if _metadata(package)}
    for package in importlib.metadata.distributions(path=path):
        if _metadata(package) and (name := _name(package)) not in seen:
            seen.add(name)
            if re.fullmatch(r"\w+", name) and _VERSION.fullmatch(version := _field(package, "Version")):
                _copy(package, Path(site, f"{name}-{version}.dist-info"))
    try:
        yield
    finally:
        for mark in list(Path(site).glob(f"*.dist-info/{_MARK}")):
            shutil.rmtree(mark.parent)


def _metadata(package: importlib.metadata.Distribution) -> str | None:
    return package.read_text("METADATA") or package.read_text("PKG-INFO")


def _field(package: importlib.metadata.Distribution, name: str) -> str:
    return str((package.metadata.get_all(name) or [""])[0])


def _name(package: importlib.metadata.Distribution) -> str:
    return re.sub(r"[-_.]+", "_", _field(package, "Name")).lower()


def _copy(package: importlib.metadata.Distribution, folder: Path) -> None:
    files = {"METADATA": _metadata(package), "WHEEL": package.read_text("WHEEL"), _MARK: ""}
    files["RECORD"] = "".join(f"{folder.name}/{name},,\n" for name in [*files, "RECORD"])
    folder.mkdir()
    for name, text in files.items():
        if text is not None:
            (folder / name).write_text(text, encoding="utf-8")
