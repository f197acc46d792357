"""Inspects and stops Ray's own Serve. A process cannot import both implementations, so a subprocess does the work."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections import Counter
from typing import Any

from mobula._library_api.runtime import session
from mobula.serve import _actors
from mobula.serve.exceptions import RayServeException


def runs() -> bool:
    """Reports whether Ray's Serve runs on the cluster."""
    return _actors.is_rays(_actors.find(_actors.CONTROLLER))


def _ask(command: str) -> dict[str, Any]:
    program = [sys.executable, "-m", "mobula.ray._serve_routes", command, session().gateway or session().address]
    done = subprocess.run(
        program, input="\n", capture_output=True, text=True, env={**os.environ, "MOBULA_RAY_LIBRARIES": "ray"}
    )
    try:
        answer: dict[str, Any] = json.loads(done.stdout)
    except ValueError:
        answer = {"error": done.stderr.strip()[-1000:]}
    if "error" in answer:
        raise RayServeException(
            f"Ray's own Serve runs on this cluster, and {sys.executable} cannot reach it: {answer['error']}"
        )
    return answer


def status() -> dict[str, Any]:
    """Returns the fields of a `ServeStatus`."""

    def deployment(row: dict[str, Any]) -> dict[str, Any]:
        states = Counter(replica["state"] for replica in row["replicas"])
        return {**{name: row.get(name) for name in ("status", "status_trigger", "message")}, "replica_states": states}

    def application(row: dict[str, Any]) -> dict[str, Any]:
        deployments = {name: deployment(inner) for name, inner in row["deployments"].items()}
        return {
            **{name: row.get(name) for name in ("status", "message", "last_deployed_time_s")},
            "deployments": deployments,
        }

    details = _ask("details")["details"] or {}
    return {
        "proxies": {node: proxy["status"] for node, proxy in (details.get("proxies") or {}).items()},
        "applications": {name: application(row) for name, row in details.get("applications", {}).items()},
        "target_capacity": details.get("target_capacity"),
    }


def entries() -> dict[str, Any]:
    """Returns the entries of the deployed file, by the names of their applications."""
    applications = (_ask("details")["details"] or {}).get("applications", {})
    return {name: entry for name, row in applications.items() if (entry := row.get("deployed_app_config"))}


def shutdown() -> None:
    """Deletes all applications, and stops the proxies and the controller."""
    _ask("shutdown")
