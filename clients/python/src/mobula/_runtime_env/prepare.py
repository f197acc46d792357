"""Makes what an environment needs on its node and is not there yet: directories, archives, packages."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

from mobula._runtime_env import answers, copies, supply
from mobula._runtime_env.send import FETCHED

VERSION = "MOBULA_RUNTIME_PYTHON"
"""The variable with the minor version of a Python driver."""

_DIRECTORY = "MOBULA_RUNTIME_DIR"


class SetupError(Exception):
    """An environment that cannot be."""


class Prepared(NamedTuple):
    """The parts of an environment on this node."""

    command: list[str]  # of the interpreter
    directory: str  # the working directory, or ""
    path: list[str]  # the additions to the import path
    uses: list[str]  # the cached directories that must stay
    variables: dict[str, str]  # these activate the packages


def prepare(env: Mapping[str, Any]) -> Prepared:
    """Makes what an environment needs and is not there yet."""
    path: list[str] = []
    uses: list[str] = []
    directory = ""
    if env.get("working_dir"):
        directory = _fetch(_source(env, env["working_dir"]), keep_name=False)
        path.append(directory)
        uses.append(directory)
    for module in env.get("py_modules") or ():
        entry = _fetch(_source(env, module), keep_name=True)
        path.append(entry)
        uses.append(entry)
    _localize_python_path()
    command = [sys.executable]
    if env.get("py_executable"):
        import shlex
        import shutil

        command = shlex.split(os.path.expandvars(env["py_executable"]))
        if not command or shutil.which(command[0]) is None:
            raise SetupError(f"py_executable {env['py_executable']!r} is not a program of this machine")
        command = _with_interpreter(command)
    prepared = Prepared(command, directory, path, uses, {})
    tool = next((name for name in ("conda", "uv", "pip") if env.get(name)), None)
    return _install(tool, env, prepared) if tool else prepared


def _with_interpreter(command: list[str]) -> list[str]:
    """Completes ``uv run``, to which Ray appends the path of a script and not the options of an interpreter."""
    from mobula._runtime_env import uv_options

    completed = uv_options.parse([*command[1:], "python"])
    if os.path.basename(command[0]) != "uv" or completed is None or uv_options.parse(command[1:]) is not None:
        return command
    is_chosen = dict(completed[0]).keys() & {"-p", "--python"} or "UV_PYTHON" in os.environ
    version = "" if is_chosen else os.environ.get(VERSION, "")  # Workers need the driver's minor version.
    return [*command, *([f"--python={version}"] if version else []), "python"]


def _localize_python_path() -> None:
    """Replaces the driver's directories in PYTHONPATH by this node's copies. The one that provides Mobula stays."""
    if copies.AWAY in os.environ and (inherited := os.environ.get("PYTHONPATH")):
        sent = copies.current()
        home = __file__.rpartition("/mobula/")[0]
        entries = [[entry] if entry == home else sent.search_path([entry]) for entry in inherited.split(os.pathsep)]
        os.environ["PYTHONPATH"] = os.pathsep.join(entry for each in entries for entry in each)


def installer_variables(snapshots: Sequence[str] = ()) -> dict[str, str]:
    """Returns the environment of an installer. ``snapshots`` are the directories of working_dir and py_modules.

    The workers of a submission inherit a longer PYTHONPATH than the installer of its entrypoint had. This
    function removes the added entries, so that the workers reuse the entrypoint's environment.
    """
    variables = supply.withdraw(os.environ)
    if "MOBULA_SUBMISSION_UID" in variables and "PYTHONPATH" in variables:
        # The supervisor has its own copies of the snapshots, with the same names.
        added = ("/mobula/ray/_path", *(f"/{os.path.basename(snapshot)}" for snapshot in snapshots))
        entries = variables["PYTHONPATH"].split(os.pathsep)
        variables["PYTHONPATH"] = os.pathsep.join(entry for entry in entries if not entry.endswith(added))
    return {k: v for k, v in variables.items() if not k.startswith(("MOBULA_ROLE", "MOBULA_RUNTIME"))}


def _install(tool: str, env: Mapping[str, Any], prepared: Prepared) -> Prepared:
    from mobula._runtime_env import conda, venv

    spec = env[tool]
    variables = {**installer_variables(prepared.path), venv.WORKING_DIR: prepared.directory}
    try:
        if tool == "conda":
            python, _, active, uses = conda.ensure(spec, os.environ.get(VERSION, ""), variables)
            # These take precedence, except for search paths, which the activation has extended.
            given = env.get("env_vars") or {}
            active = {name: value for name, value in active.items() if name not in given or name.endswith("PATH")}
        else:
            python = venv.ensure(tool, spec, variables)
            uses = [os.path.dirname(os.path.dirname(python))]
            active = venv.activation(uses[0])
    except venv.InstallError as e:
        raise SetupError(f"the packages of '{tool}' could not be installed: {e}") from e
    return prepared._replace(command=[python], uses=prepared.uses + uses, variables=active)


def _source(env: Mapping[str, Any], uri: str) -> str:
    """Returns the URI of the job's copy of an archive if this node has got that copy, and otherwise the archive's."""
    copy: str = (env.get(FETCHED) or {}).get(uri_key(uri), "")
    return copy if os.path.exists(copy.removeprefix("file://")) else uri


def _fetch(uri: str, *, keep_name: bool) -> str:
    """Returns the directory that a URI names, unpacking and, if need be, downloading an archive."""
    scheme, _, rest = uri.partition("://")
    if scheme == "file":
        if os.path.isdir(rest):
            wheels = [n for n in os.listdir(rest) if n.endswith(".whl")]
            return unpacked(os.path.join(rest, wheels[0]), _store(), strip=False) if keep_name and wheels else rest
        if os.path.isfile(rest):
            return _unpack_once(uri, lambda: unpacked(rest, _store(), strip=True))
        raise SetupError(f"{uri}: no such file or directory")
    return _unpack_once(uri, lambda: unpacked(downloaded(uri), _store(), strip=True))


def _unpack_once(uri: str, unpack: Callable[[], str]) -> str:
    """Gives all processes of a job the same directory, although the archive at a URI may change or expire."""
    return answers.once(uri, unpack, os.path.isdir)


def _store() -> str:
    return os.path.join(os.environ.get(_DIRECTORY) or os.getcwd(), "runtime")


def uri_key(uri: str) -> str:
    """Returns a name for a URI that does not reveal its login."""
    import hashlib

    return hashlib.sha256(os.fsencode(uri)).hexdigest()


def downloaded(uri: str) -> str:
    """Returns the path of the job's copy of an archive on this node. The first call downloads it."""
    return answers.once(f"archive {uri}", lambda: _download(uri), os.path.isfile)


def _download(uri: str) -> str:
    import shutil
    import tempfile

    from mobula._runtime_env.download import SCHEMES, download
    from mobula._storage.uris import redact

    if (scheme := uri.partition("://")[0]) not in SCHEMES:
        raise SetupError(
            f"{redact(uri)}: Mobula fetches URIs with the schemes file, {', '.join(SCHEMES)}, not {scheme}://"
        )
    with tempfile.TemporaryDirectory() as work:
        try:
            archive = download(uri, work)
        except (ImportError, OSError, ValueError) as e:
            raise SetupError(f"{redact(uri)} could not be fetched: {redact(str(e))}") from None
        copy = _keep(archive, _store())
        if (private := os.environ.get("MOBULA_SUBMISSION_DIR")) and private == os.environ.get(_DIRECTORY):
            os.makedirs(kept := os.path.join(private, "downloads", uri_key(uri)), exist_ok=True)
            shutil.move(archive, os.path.join(kept, os.path.basename(archive)))
        return copy


def _keep(archive: str, store: str) -> str:
    """Returns the path of an archive's copy in a snapshot of its own. No worker writes there."""
    import hashlib
    import shutil

    from mobula._runtime_env import snapshot

    name = os.path.basename(archive)
    with open(archive, "rb") as file:
        digest = hashlib.file_digest(file, lambda: hashlib.sha256(b"archive " + os.fsencode(name)))

    def fill_in(work: str) -> None:
        shutil.copy(archive, work)

    os.makedirs(store, mode=0o700, exist_ok=True)
    return os.path.join(snapshot.into(store, fill_in, digest), name)


def submitted_archives(env: Mapping[str, Any], store: str) -> dict[str, str]:
    """Copies the archives that were downloaded for this submission's entrypoint among a node's snapshots.

    It returns the value of `send.FETCHED`. So the workers on all nodes run the same code as the entrypoint.
    """
    found: dict[str, str] = {}
    for uri in filter(None, [env.get("working_dir"), *env.get("py_modules", ())]):
        kept = os.path.join(os.environ["MOBULA_SUBMISSION_DIR"], "downloads", uri_key(uri))
        for name in os.listdir(kept) if os.path.isdir(kept) else ():
            found[uri_key(uri)] = "file://" + _keep(os.path.join(kept, name), store)
    return found


def unpacked(archive: str, store: str, *, strip: bool) -> str:
    """Returns the directory in a store that has the content of an archive or a wheel."""
    import hashlib

    from mobula._runtime_env import snapshot

    wheel = archive.endswith(".whl")
    with open(archive, "rb") as f:
        digest = hashlib.sha256(b"wheel" if wheel else b"strip" if strip else b"whole")
        while chunk := f.read(1 << 20):
            digest.update(chunk)
    target = os.path.join(store, digest.hexdigest()[:32])
    if os.path.isdir(target):
        return target
    os.makedirs(store, mode=0o700, exist_ok=True)

    def fill_in(work: str) -> None:
        snapshot.unpack(archive, work, strip=strip and not wheel)
        if wheel:
            _spread(work)

    try:
        return snapshot.into(store, fill_in, digest)
    except (ValueError, snapshot.TooLarge) as e:
        raise SetupError(str(e)) from e


def _spread(work: str) -> None:
    """Moves what a wheel has apart for site-packages beside the rest."""
    import shutil

    for data in [n for n in os.listdir(work) if n.endswith(".data")]:
        for part in ("purelib", "platlib"):
            inner = os.path.join(work, data, part)
            for name in os.listdir(inner) if os.path.isdir(inner) else ():
                shutil.move(os.path.join(inner, name), os.path.join(work, name))
