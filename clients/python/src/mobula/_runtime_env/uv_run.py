"""Finds the project of a driver that ``uv run`` has started, and describes it for `uv_project`."""

from __future__ import annotations

import json
import os
import re
import sys
import warnings
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

from mobula._runtime_env import snapshot, supply, uv_command, uv_lock, uv_options, uv_project
from mobula._runtime_env.uv_options import ADDING, INSTALLING, SELECTING, Options

if TYPE_CHECKING:
    from importlib.metadata import Distribution

_SELECTING_VARIABLES = ("UV_DEV", "UV_NO_DEFAULT_GROUPS", "UV_NO_DEV", "UV_NO_EDITABLE", "UV_NO_GROUP")
_IN_CACHE = re.compile(r"/(archive|builds|environments)-v\d+/")
_NAMED_MAX = 5


def _has_own_dependencies(script: Path, options: Options) -> bool:
    return (
        os.path.isfile(script)
        and (script.suffix in ("", ".py") or not uv_options.SCRIPT.isdisjoint(dict(options)))
        and re.search(rb"(?m)^# /// script\s*$", script.read_bytes()) is not None
    )


def describe(store: str, excludes: Sequence[str]) -> tuple[str, dict[str, Any]] | None:
    """Takes a snapshot of the driver's project.

    Returns its root and the value of `send.UV_PROJECT`, or None if there is nothing to send. Without a project, the
    root is empty.
    """
    found = next(uv_command.invocations(), None)
    if found is None or os.path.realpath(os.environ.get("VIRTUAL_ENV", "/")) != os.path.realpath(sys.prefix):
        return None
    options, command, directory = found
    named = dict(options)
    for problem in uv_options.problems(options):
        warnings.warn(problem, stacklevel=2)
    ignores_project = uv_options.WITHOUT_PROJECT & named.keys() or uv_command.is_set("UV_NO_PROJECT")
    if ignores_project or _has_own_dependencies(Path(directory, command), options):
        return _without_project(options)
    start = Path(
        directory, named.get("--project") or os.environ.get("UV_PROJECT") or _script_directory(directory, command)
    ).resolve()
    member, root = (
        next((p for p in (start, *start.parents) if (p / name).is_file()), None)
        for name in ("pyproject.toml", "uv.lock")
    )
    if member is None or root is None:
        return _without_project(options)
    try:
        if Path(os.path.expanduser("~")).resolve().is_relative_to(root):
            raise ValueError("it is or contains the home directory")
        # The user has not asked for this copy, so it leaves out hidden files, which often have credentials.
        copy = snapshot.take(str(root), store, [".*", *excludes], always=["uv.lock"])
        locked = uv_lock.versions(copy)
    except (OSError, ValueError, snapshot.TooLarge) as e:
        warnings.warn(
            f"Other nodes will not have the locked packages, because the uv project {root} cannot be sent: {e}",
            stacklevel=2,
        )
        return None
    added = _added(root) if ADDING & named.keys() else []
    if uv_options.UNLOCKED & named.keys() or any(map(uv_command.is_set, ("UV_ISOLATED", "UV_NO_SYNC"))):
        _warn_of_other_versions(locked, added)
    return str(root), {
        "uri": "file://" + copy,
        "member": _within(member, root),
        "start": _within(Path.cwd(), root),
        "select": uv_options.words(options, SELECTING),
        "install": uv_options.words(options, INSTALLING),
        "variables": {name: os.environ[name] for name in _SELECTING_VARIABLES if name in os.environ},
        "added": added,
        "versions": _computed_versions(locked),
        **_own_environment(),
    }


def _own_environment() -> dict[str, str]:
    """Describes the driver's environment, so that a node that has it uses it."""
    # The environment of a submission is deleted with its directory, although its detached actors may remain.
    is_temporary = supply.is_used() and "MOBULA_SUBMISSION_DIR" in os.environ
    return {"prefix": "" if is_temporary else sys.prefix, "installation": uv_project.installation()}


def _without_project(options: Options) -> tuple[str, dict[str, Any]] | None:
    """Describes the packages of ``--with`` and of a script's inline metadata, which uv installs in its cache."""
    added = _requirements([site for site in uv_project.sites() if _IN_CACHE.search(site)], None)
    if not added:
        return None
    nothing: dict[str, Any] = {"uri": "", "member": ".", "start": ".", "select": [], "variables": {}}
    return "", nothing | {"install": uv_options.words(options, INSTALLING), "added": added, **_own_environment()}


def _script_directory(directory: str, command: str) -> str:
    """Returns the script's directory if uv has looked for the project from there, and otherwise ""."""
    script = Path(directory, command).resolve()
    roots = [Path(site).resolve().parents[3] for site in uv_project.sites() if "/.venv/" in site]
    inside = any(script.is_relative_to(root) and not Path(directory).is_relative_to(root) for root in roots)
    return str(script.parent) if inside else ""


def _within(path: Path, root: Path) -> str:
    return str(path.relative_to(root)) if path.is_relative_to(root) else "."


def _warn_of_other_versions(locked: Mapping[str, set[str]], added: Sequence[str]) -> None:
    """Warns if the driver has a locked package in another version, unless ``--with`` has installed it."""
    replaced = {uv_lock.name_of(requirement) for requirement in added}
    others = [
        f"{name} {package.version}"
        for name, package in _packages(uv_project.sites()).items()
        if locked.get(name) and package.version not in locked[name] and name not in replaced
    ]
    if others:
        warnings.warn(
            f"The driver has other versions than uv.lock, such as {', '.join(sorted(others)[:_NAMED_MAX])}. Other "
            "nodes get the locked versions. Run `uv sync`, or leave out the options --no-sync and --isolated.",
            stacklevel=3,
        )


def _computed_versions(locked: Mapping[str, set[str]]) -> dict[str, str]:
    """Returns the versions of the packages from directories for which the lock file has none.

    Their builds may take the version from git, whose files other nodes do not get.
    """
    return {
        name: package.version
        for name, package in _packages(uv_project.sites()).items()
        if not locked.get(name) and "dir_info" in _origin(package)
    }


def _added(root: Path) -> list[str]:
    """Returns exact requirements for the packages that ``--with`` has installed.

    They are in a directory of uv that comes before the project's packages.
    """
    filled = [site for site in uv_project.sites() if any(Path(site).glob("*.dist-info"))]
    return _requirements(filled[:1] if len(filled) > 1 else [], root)


def _packages(sites: Sequence[str]) -> dict[str, Distribution]:
    """Returns the packages of some directories, of which the first takes precedence. It leaves out Mobula's own."""
    from importlib.metadata import distributions

    found: dict[str, Distribution] = {}
    for package in distributions(path=list(sites)):
        if name := uv_lock.name_of((package.metadata.get_all("Name") or [""])[0]):
            found.setdefault(name, package)
    return {name: package for name, package in found.items() if name not in uv_project.OWN_PACKAGES}


def _origin(package: Distribution) -> dict[str, Any]:
    return dict(json.loads(package.read_text("direct_url.json") or "{}"))


def _requirements(sites: Sequence[str], root: Path | None) -> list[str]:
    """Returns exact requirements for the packages of some directories."""
    requirements = []
    for package in _packages(sites).values():
        origin = _origin(package)
        url = origin.get("url", "")
        if root is not None:
            url = url.replace(root.as_uri() + "/", "file://${PROJECT_ROOT}/")
        if vcs := origin.get("vcs_info"):
            url = f"{vcs['vcs']}+{url}@{vcs['commit_id']}"
        if "subdirectory" in origin:
            url += f"#subdirectory={origin['subdirectory']}"
        requirements.append(f"{package.name} @ {url}" if url else f"{package.name}=={package.version}")
    return sorted(requirements)
