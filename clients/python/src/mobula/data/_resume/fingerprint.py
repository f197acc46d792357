"""Describes a write, its program and its input, and says how two descriptions differ."""

from __future__ import annotations

import hashlib
import os
import sys
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import islice
from pathlib import Path
from typing import TYPE_CHECKING

import mobula
from mobula._library_api.environments import temporary_root
from mobula._library_api.runtime import process
from mobula._library_api.sources import digest_sources
from mobula._library_api.storage import Store, at_once
from mobula.data._engine.source import Definition
from mobula.data._engine.task import Step
from mobula.data._io.paths import File, infos_of
from mobula.data._resume.digest import Hasher
from mobula.data.checkpoint import InvalidCheckpointingOperators

if TYPE_CHECKING:
    from pyarrow.fs import FileInfo

_INSTALLERS = ("pip", "setuptools", "uv", "wheel")
_NEIGHBOURS_MAX = 1000


def location(store: Store, path: str) -> str:
    """Returns a path with its kind of file system."""
    return path if store.is_local else f"{store.filesystem.type_name}://{path}"


@dataclass(frozen=True, slots=True)
class Fingerprint:
    """What decides the output of a write.

    Most keys are phrases for an error message. Arguments and values are stored only as digests.

    Attributes:
        fixed: the settings that no ``checkpoint_version`` can change.
        inputs: the reader's options, and the size and time of each file.
        plan: the digest of each operator with all that it captures.
        details: the digests of single functions and variables, which explain a difference in ``plan``.
        arguments: the digests of the command's arguments and of the packages in its runtime environment.
        sources: the digests of the program's files.
        packages: the version of each installed package.
        imported: the digests of the values that functions import in their bodies, if the driver has loaded their
            modules.
        rules: the version of the rules for its digests. Format 1 of a checkpoint does not store it.
    """

    destination: str
    fixed: dict[str, str]
    inputs: dict[str, str]
    plan: dict[str, str]
    details: dict[str, str]
    arguments: dict[str, str]
    sources: dict[str, str]
    packages: dict[str, str]
    imported: dict[str, str] = field(default_factory=dict)
    rules: int = 1

    @classmethod
    def of(
        cls,
        destination: str,
        fixed: dict[str, str],
        reader: Definition,
        steps: Sequence[Step],
        writer: object,
        rules: int,
    ) -> Fingerprint:
        """Describes a write of the running program."""
        script = getattr(sys.modules.get("__main__"), "__file__", None)
        homes = [os.path.dirname(form(script)) for form in (os.path.abspath, os.path.realpath)] if script else []
        homes += filter(None, map(temporary_root, [os.getcwd(), *map(str, sys.path)]))
        hasher = Hasher([home for home in homes if home != "/"], rules)
        try:
            named = enumerate((step for step in steps if step.name), 1)
            plan = {
                f"operator {number} ({step.name.partition('(')[0]})": hasher.digest(step.apply)
                for number, step in named
            }
            plan["the writer"] = hasher.digest(writer)
            inputs = _inputs(reader, hasher)
            imported = hasher.digest_imported()
        except RecursionError:
            raise InvalidCheckpointingOperators(
                "a function captures a value that is nested too deeply for a checkpoint: "
                "create the value in the constructor of a class"
            ) from None
        # The arguments of a notebook or a worker are not the user's.
        is_command = process.worker is None and (script or sys.argv[:1] == ["-c"])
        arguments = {
            f"argument {number} of the command": hasher.digest(text)
            for number, text in enumerate(sys.argv[1:] if is_command else (), 1)
        }
        environment = mobula.get_runtime_context().runtime_env
        arguments |= {
            f"{name} in the runtime_env": hasher.digest(environment[name])
            for name in ("pip", "uv", "conda")
            if environment.get(name)
        }
        return cls(
            destination, fixed, inputs, plan, hasher.details, arguments, _sources(), _packages(), imported, rules
        )

    def fixed_changes(self, earlier: Fingerprint) -> list[str]:
        """Describes the differences that can never be accepted."""
        return [
            f"{name} has changed from {old} to {self.fixed[name]}"
            for name, old in earlier.fixed.items()
            if self.fixed[name] != old
        ]

    def input_changes(self, earlier: Fingerprint) -> list[str]:
        """Describes the differences of the input."""
        return list(_changes(earlier.inputs, self.inputs))

    def program_changes(self, earlier: Fingerprint) -> list[str]:
        """Describes the differences of the program.

        A file or a package that only one run has cannot matter unless other code differs too.
        """
        changes = [f"the source file {name} has changed" for name in _differing(earlier.sources, self.sources)]
        changes += [f"the imported value {name} has changed" for name in _differing(earlier.imported, self.imported)]
        changes += _changes(earlier.arguments, self.arguments)
        for name in _differing(earlier.packages, self.packages):
            changes.append(f"the package {name} has changed from {earlier.packages[name]} to {self.packages[name]}")
        if self.plan != earlier.plan:
            changes += [f"{name} has changed" for name in _differing(earlier.details, self.details)]
        return [*changes, *_changes(earlier.plan, self.plan)]


def _differing(old: Mapping[str, str], new: Mapping[str, str]) -> list[str]:
    return [name for name in old if new.get(name, old[name]) != old[name]]


def _changes(old: Mapping[str, str], new: Mapping[str, str]) -> Iterator[str]:
    yield from (f"{name} has changed" for name in _differing(old, new))
    yield from (f"{name} is new" for name in new if name not in old)
    yield from (f"{name} is gone" for name in old if name not in new)


def _inputs(reader: Definition, hasher: Hasher) -> dict[str, str]:
    """Returns `Fingerprint.inputs`."""
    files = reader.files
    if files is None:
        return {"the reader": hasher.digest(reader.options)}
    found = list(zip(files.found, infos_of([(file.store, file.path) for file in files.found]), strict=True))
    states = (
        [_state(*each) for each in found]
        if all(file.store.is_local for file in files.found)
        else at_once(lambda each: _state(*each), found)
    )
    inputs = {"the reader": hasher.digest((reader.options, files.stream_args))}
    for file, (name, state) in zip(files.found, states, strict=True):
        constants = [each for pair in files.constants(file).items() for each in pair]
        inputs[f"the input file {name}"] = f"{state} {hasher.digest(constants)}" if constants else state
    return inputs


def _state(file: File, info: FileInfo) -> tuple[str, str]:
    """Returns a file's name and what shows a change of it.

    A file of a submission has another path and time in each attempt.
    """
    root = temporary_root(file.path) if file.store.is_local else None
    name = os.path.relpath(file.path, root) if root else location(file.store, file.path)
    if info.mtime_ns is not None and not root:
        # A listing of S3 has milliseconds, but the answer for one object has only seconds.
        unit_ns = 10**9 if file.store.service == "s3" else 1
        return name, f"{info.size} {info.mtime_ns // unit_ns * unit_ns}"
    digest = hashlib.sha256()
    with file.store.open(file.path) as stream:
        while chunk := stream.read(1 << 20):
            digest.update(chunk)
    return name, digest.hexdigest()


def _sources() -> dict[str, str]:
    """Returns the digests of the program's files, by their paths relative to the import path."""
    digests = {os.path.abspath(path): digest for path, digest in digest_sources("").items()}
    for path in [Path(path) for path in digests if path.endswith(".py")]:
        text = path.read_bytes()
        if b"import_module(" in text or b"__import__(" in text:  # It may import any module near it.
            for other in islice(
                filter(Path.is_file, sorted([*path.parent.glob("*.py"), *path.parent.glob("*/*.py")])), _NEIGHBOURS_MAX
            ):
                if str(other) not in digests and os.access(other, os.R_OK):
                    digests[str(other)] = hashlib.sha256(other.read_bytes()).hexdigest()
    roots = sorted((os.path.join(os.path.abspath(entry), "") for entry in sys.path), key=len, reverse=True)
    named: dict[str, set[str]] = {}
    for file, digest in digests.items():
        name = next((file.removeprefix(root) for root in roots if file.startswith(root)), os.path.basename(file))
        named.setdefault(name, set()).add(digest)
    return {name: " ".join(sorted(found)) for name, found in sorted(named.items())}


def _packages() -> dict[str, str]:
    """Returns the versions of Python and the installed packages.

    The names of their folders are much faster to read than their metadata.
    """
    versions = {"python": f"{sys.version_info.major}.{sys.version_info.minor}"}
    for entry in sys.path:
        for folder in sorted(Path(entry).glob("*-*.*-info")):
            name, version = folder.stem.lower().split("-")[:2]
            if name not in _INSTALLERS:
                versions.setdefault(name, version)
    return versions
