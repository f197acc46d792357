"""Ray's ``ray._private.state``, which has the cluster's state in Ray's tables."""

from __future__ import annotations

from typing import Any

import mobula
from mobula import available_resources, cluster_resources, nodes, timeline
from mobula._program.cluster import Addresses, available_resources_per_node, total_resources_per_node

__all__ = [
    "GlobalState", "actors", "available_resources", "available_resources_per_node", "cluster_resources", "jobs",
    "node_ids", "nodes", "placement_group_table", "state", "timeline", "total_resources_per_node", "workers",
]  # fmt: skip

_STATES = ("DEPENDENCIES_UNREADY", "PENDING_CREATION", "ALIVE", "RESTARTING", "DEAD")
_LIMIT = 10_000  # rows of a listing, and as many actors as one node remembers


def actors(actor_id: str | None = None, job_id: Any = None, actor_state_name: str | None = None) -> dict[str, Any]:
    """Returns one actor, or all actors by id, optionally filtered by job and state.

    Raises ValueError for an unknown state.
    """
    from mobula.util.state import list_actors

    if actor_state_name is not None and actor_state_name not in _STATES:
        names = ", ".join(f'"{name}"' for name in _STATES[:-1])
        raise ValueError(
            f'"{actor_state_name}" is not a valid actor state name, it must be one of the following: {names}, '
            f'or "{_STATES[-1]}"'
        )
    addresses = Addresses()

    def address(node_id: str | None) -> dict[str, Any]:
        return {"IPAddress": addresses.of(bytes.fromhex(node_id or "")), "Port": 0, "NodeID": node_id}

    found = {
        a.actor_id: {
            "ActorID": a.actor_id,
            "ActorClassName": a.class_name,
            "IsDetached": a.is_detached,
            "Name": a.name,
            "JobID": a.job_id,
            "Address": address(a.node_id),
            "OwnerAddress": address(a.node_id),
            "State": a.state,
            "NumRestarts": a.num_restarts,
            "Timestamp": float(a.start_time_ms or 0),
            "StartTime": a.start_time_ms or 0,
            "EndTime": a.end_time_ms or 0,
            "DeathCause": a.death_cause,
            "Pid": a.pid,
        }
        for a in list_actors(filters=[("actor_id", "=", actor_id)] if actor_id else None, limit=_LIMIT, detail=True)
        if (job_id is None or a.job_id == job_id.hex()) and actor_state_name in (None, a.state)
    }
    return found.get(actor_id, {}) if actor_id is not None else found


def jobs() -> list[dict[str, Any]]:
    """Returns the jobs: id, driver, and whether they have ended."""
    from mobula.util.state import list_jobs

    return [
        {
            "JobID": j.job_id,
            "DriverIPAddress": j.driver_info.node_ip_address if j.driver_info else "",
            "DriverPid": j.driver_pid,
            "Entrypoint": j.entrypoint,
            "IsDead": j.status != "RUNNING",
            "StartTime": j.start_time,
            "EndTime": j.end_time,
        }
        for j in list_jobs(limit=_LIMIT, detail=True)
    ]


def node_ids() -> list[str]:
    """Returns the resource ``node:ADDRESS`` of each node."""
    return [f"node:{node['NodeManagerAddress']}" for node in nodes() if node["Alive"]]


def workers() -> dict[str, dict[str, str]]:
    """Returns the processes of drivers and workers by id."""
    from mobula.util.state import list_workers

    return {
        w.worker_id: {"node_ip_address": w.ip, "plasma_store_socket": ""}
        for w in list_workers(limit=_LIMIT)
        if w.is_alive
    }


def placement_group_table(placement_group_id: mobula.PlacementGroupID | None = None) -> dict[str, Any]:
    """Returns the record of one placement group, or all records by id."""
    from mobula.util.placement_group import PlacementGroup
    from mobula.util.placement_group import placement_group_table as table

    return table(None if placement_group_id is None else PlacementGroup(placement_group_id))


class GlobalState:
    """Offers this module's functions as methods, under Ray's names."""

    actor_table = staticmethod(actors)
    available_resources = staticmethod(available_resources)
    available_resources_per_node = staticmethod(available_resources_per_node)
    chrome_tracing_dump = staticmethod(timeline)
    cluster_resources = staticmethod(cluster_resources)
    job_table = staticmethod(jobs)
    node_table = staticmethod(nodes)
    placement_group_table = staticmethod(placement_group_table)
    total_resources_per_node = staticmethod(total_resources_per_node)
    workers = staticmethod(workers)


state = GlobalState()
