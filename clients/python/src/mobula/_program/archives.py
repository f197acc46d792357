"""Gives all nodes of a job the same content for the URIs in the job's runtime environment.

The archive at a URI may change while a job runs, and a signed link may expire. So the driver's node downloads each
archive at the start, with that node's own credentials. The other nodes then copy the archive from there. A node
that cannot get that copy downloads the archive itself.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import Any

from mobula._runtime_env.send import FETCHED
from mobula._session.process import process
from mobula._session.session import Session

_WAIT_SECONDS = 60
"""How long ``init`` waits for the downloads."""

_NEEDED_TO_FETCH = ("working_dir", "py_modules", "env_vars", "config")


def pin(session: Session) -> None:
    """Adds the downloaded archives to the runtime environment that this driver's tasks and actors get.

    If the download fails, each node tries it again, and its tasks report the error.
    """
    env = process.info["runtime_env"]
    if not _uris(env) or FETCHED in env or env.get("config", {}).get("eager_install") is False:
        return
    from mobula import exceptions
    from mobula._calls.api import get
    from mobula._calls.decorator import remote
    from mobula._calls.strategies import NodeAffinitySchedulingStrategy

    here = NodeAffinitySchedulingStrategy(session.node_id.hex(), soft=False)
    without_packages = {name: env[name] for name in _NEEDED_TO_FETCH if name in env}
    task = remote(
        num_cpus=0, max_retries=0, enable_task_events=False, scheduling_strategy=here, runtime_env=without_packages
    )(_locate_archives)
    process.info["runtime_env"] = {}  # Otherwise the task would inherit the job's packages, and wait for them.
    try:
        env = {**env, FETCHED: get(task.remote(_uris(env)), timeout=_WAIT_SECONDS)}
    except exceptions.GetTimeoutError:
        logging.getLogger("mobula").warning(
            "The job's archives have not arrived within %d s, so each node downloads its own copy. Do not change "
            "them while the job runs.",
            _WAIT_SECONDS,
        )
    except exceptions.RayError:
        pass
    finally:
        process.info["runtime_env"] = env


def _uris(env: Mapping[str, Any]) -> list[str]:
    """Returns the URIs that a node downloads."""
    uris = [env.get("working_dir"), *env.get("py_modules", ())]
    return [uri for uri in uris if uri and not uri.startswith("file://")]


def _locate_archives(uris: list[str]) -> dict[str, str]:
    """Returns the value of `FETCHED` on a node that has prepared the environment."""
    from mobula._runtime_env import prepare

    return {prepare.uri_key(uri): "file://" + prepare.downloaded(uri) for uri in uris}
