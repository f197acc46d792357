"""Makes a copy of one process's environment variables valid for a process on any node.

Frameworks pass all of ``os.environ`` as ``env_vars``.
"""

from __future__ import annotations

from collections.abc import Mapping

from mobula._session.address import cluster_address
from mobula._session.process import process

_OF_ONE_PROCESS = frozenset({
    "MOBULA_PROCESS", "MOBULA_RUNTIME_DIR", "MOBULA_RUNTIME_ENV", "MOBULA_SUBMISSION_DIR", "MOBULA_SUBMISSION_PYTHON",
    "MOBULA_RUNTIME_AWAY", "MOBULA_RUNTIME_COPIES", "MOBULA_RUNTIME_PYTHON", "MOBULA_RUNTIME_JOB", "MOBULA_SUPPLIED",
    "MOBULA_SUBMISSION_NODE_PYTHON",
    "MOBULA_WORKER_EXECUTABLE", "MOBULA_WORKER_LANGUAGE", "MOBULA_WORKER_SOURCE",
})  # fmt: skip
"""The variables that Mobula sets for one process, and that stay in its environment.

The node gives each new worker its own values.
"""

_ADDRESSES = ("MOBULA_ADDRESS", "RAY_ADDRESS")


def for_any_node(variables: Mapping[str, str]) -> dict[str, str]:
    """Returns the variables without those that describe one process.

    The cluster's address takes the place of a node's directory.
    """
    # a copy of the whole environment, not a choice of devices
    if "MOBULA_PROCESS" in variables and process.worker is not None:
        own = process.worker.device_variables()
        variables = {name: value for name, value in variables.items() if own.get(name) != value}
    variables = {name: value for name, value in variables.items() if not name.startswith("MOBULA_RUNTIME_ENV_PART_")}
    return {
        name: cluster_address(value) if name in _ADDRESSES else value
        for name, value in variables.items()
        if name not in _OF_ONE_PROCESS
    }
