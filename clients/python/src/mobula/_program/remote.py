"""What a driver may do when its node is on another machine."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from typing import Any

from mobula._session.process import process, session

_SCHEMES = ("mobula://", "mobulas://", "ray://")
_LOCAL_OPTIONS = frozenset(
    {"configure_logging", "job_config", "logging_config", "logging_format", "logging_level", "_tracing_startup_hook"}
)
"""The further options of ``init`` that concern the driver or its job. The others configure a node."""


def chosen_address(address: str | None) -> str | None:
    """Returns the address that ``init`` uses for its argument."""
    if address in (None, "auto"):
        return os.environ.get("MOBULA_ADDRESS") or os.environ.get("RAY_ADDRESS") or address
    return address


def is_remote(address: str | None) -> bool:
    """Reports whether an address names a gateway."""
    return isinstance(address, str) and address.startswith(_SCHEMES)


def refuse_node_options(address: str, given: Mapping[str, Any]) -> None:
    """Raises ValueError for the arguments of ``init`` that a remote driver cannot honour."""
    if given.get("allow_multiple"):
        raise ValueError(
            "allow_multiple is not supported: a process has one session. Use one process for each cluster."
        )
    refused = [
        name
        for name, value in given.items()
        if name not in _LOCAL_OPTIONS and not (value is None or value is False or value == {})
    ]
    if refused:
        raise ValueError(
            f"When connecting to {address}, {', '.join(refused)} must not be provided: "
            "the cluster's nodes have their own settings."
        )


def gateway() -> str:
    """Returns the remote address of this driver, or "" if it has a node on its machine.

    If the environment names a remote address, it connects.
    """
    if process.session is None and not is_remote(chosen_address(None)):
        return ""
    return session().gateway


def resolve_environment(environment: Mapping[str, Any]) -> dict[str, Any]:
    """Returns a runtime environment in which snapshots on this driver's node replace the local directories.

    Raises RuntimeEnvSetupError.
    """
    from mobula import _runtime_env

    resolved = _runtime_env.resolve(environment, process.info["session_dir"])
    return process.node.send_snapshots(resolved) if gateway() else resolved


def shares_directory(path: str) -> bool:
    """Reports whether this driver's node sees a file that the driver writes into an existing directory."""
    if not gateway():
        return True
    import tempfile

    with tempfile.NamedTemporaryFile(dir=path, prefix=".probe-") as probe:
        return first_unshared([probe.name]) is None


def first_unshared(paths: Sequence[str]) -> str | None:
    """Returns the first of some local files that this driver's node lacks.

    A file with another size or modification time counts as missing.
    """
    if not paths or not gateway():
        return None
    from mobula._calls.api import get
    from mobula._calls.decorator import remote
    from mobula._calls.strategies import NodeAffinitySchedulingStrategy

    there = NodeAffinitySchedulingStrategy(session().node_id.hex(), soft=False)
    theirs = get(remote(num_cpus=0, scheduling_strategy=there)(_versions).remote(paths))
    return next(
        (path for path, ours, other in zip(paths, _versions(paths), theirs, strict=True) if ours != other), None
    )


def _versions(paths: Sequence[str]) -> list[tuple[int, int] | None]:
    """Returns the size and the modification time of files, or None for a missing one.

    Network file systems agree only on whole seconds.
    """
    versions: list[tuple[int, int] | None] = []
    for path in paths:
        try:
            status = os.stat(path)
        except OSError:
            versions.append(None)
        else:
            versions.append((status.st_size, int(status.st_mtime)))
    return versions
