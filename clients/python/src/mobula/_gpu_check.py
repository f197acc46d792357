"""The driver of ``mobula doctor --gpus``: ``python -m mobula._gpu_check SECONDS ADDRESS``.

It prints each finding as a line of JSON after a prefix, which agent/doctor reads. Only the actors import torch.
"""

from __future__ import annotations

import json
import os
import resource
import sys
import time
from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

import mobula
from mobula._program.cluster import available_resources_per_node
from mobula.exceptions import RayError
from mobula.util import collective
from mobula.util.scheduling_strategies import NodeAffinitySchedulingStrategy

_PREFIX = "mobula-finding:"
_ELEMENTS = 1 << 20
_SHARED_BYTES_MIN = 10**9
_NAMES_MAX = 4
_FIX_DEVICES = (
    "Install a build of torch for these GPUs on each node. Check each node's --gpus and CUDA_VISIBLE_DEVICES, "
    "that no two nodes share a device, and that no RAY_EXPERIMENTAL_NOSET variable is set."
)
_FIX_NCCL = (
    "Start the nodes with NCCL_DEBUG=INFO, and read `mobula logs`. The nodes must reach each other on all ports, "
    "and NCCL_SOCKET_IFNAME chooses the interface."
)


class CheckFailed(Exception):
    """An error after which no further check can run. Its arguments are the check, the detail and the fix."""


@dataclass(slots=True, frozen=True)
class Device:
    """What an actor has found out about its GPU and its machine."""

    uuid: str
    model: str
    shared_bytes: int
    lacks_locked_memory: bool


class Probe:
    """The actor on one GPU."""

    def describe(self) -> Device:
        """Returns the device on which torch computes in this process."""
        try:
            import torch
        except ImportError as e:
            raise RuntimeError(f"{sys.executable} cannot import torch: {e}") from None
        if not torch.cuda.is_available():
            raise RuntimeError(f"torch {torch.__version__} finds no GPU")
        if (count := torch.cuda.device_count()) != 1:
            raise RuntimeError(f"the actor was assigned one GPU, but torch sees {count}")
        properties = torch.cuda.get_device_properties(0)
        if not hasattr(properties, "uuid"):
            raise RuntimeError(f"torch {torch.__version__} is too old to report a device's UUID")
        shared = os.statvfs("/dev/shm") if os.path.isdir("/dev/shm") else None
        limited = (
            os.path.isdir("/dev/infiniband")
            and resource.getrlimit(resource.RLIMIT_MEMLOCK)[0] != resource.RLIM_INFINITY
        )
        return Device(
            str(properties.uuid), properties.name, shared.f_blocks * shared.f_frsize if shared else 0, limited
        )

    def allreduce(self, group: str, rank: int, size: int) -> None:
        """Sums a tensor over all ranks, and checks each element."""
        import torch

        collective.init_collective_group(size, rank, "nccl", group)
        tensor = torch.full((_ELEMENTS,), rank + 1, device="cuda")
        collective.allreduce(tensor, group)
        lowest = int(tensor.min())
        highest = int(tensor.max())
        expected = size * (size + 1) // 2
        if not lowest == highest == expected:
            raise RuntimeError(f"the sum has values from {lowest} to {highest} instead of {expected}")
        collective.barrier(group)
        collective.destroy_collective_group(group)


def _report(status: str, check: str, detail: str, fix: str = "") -> None:
    print("\n" + _PREFIX + json.dumps({"check": check, "status": status, "detail": detail, "fix": fix}), flush=True)


def _some(names: list[str]) -> str:
    return ", ".join(names[:_NAMES_MAX]) + (f" and {len(names) - _NAMES_MAX} more" if len(names) > _NAMES_MAX else "")


def _start_probes() -> dict[str, Any]:
    """Starts an actor for each free GPU, and returns the actors by the names that messages use."""
    free = available_resources_per_node()
    total = 0
    probes: dict[str, Any] = {}
    probe: Any = mobula.remote(Probe)
    for node in mobula.nodes():
        node_id = node["NodeID"]
        total += int(node["Resources"].get("GPU", 0))
        for _ in range(int(free.get(node_id, {}).get("GPU", 0))):
            name = f"rank {len(probes)} on {node['NodeManagerHostname']} (node {node_id[:8]})"
            probes[name] = probe.options(
                num_cpus=0, num_gpus=1, scheduling_strategy=NodeAffinitySchedulingStrategy(node_id, soft=False)
            ).remote()
    when_idle = "Run the check when the GPUs are idle. `mobula status` shows their use."
    if not total:
        raise CheckFailed(
            "gpus",
            "No node has a GPU.",
            "Run this command on a machine with GPUs, or name another cluster with --address.",
        )
    if not probes:
        raise CheckFailed("gpus", f"No GPU is free. The cluster has {total}.", when_idle)
    if len(probes) < total:
        _report(
            "warning", "gpus", f"Some GPUs are in use, so the check covers only {len(probes)} of {total}.", when_idle
        )
    else:
        _report("ok", "gpus", f"The check covers every GPU. The cluster has {total}.")
    return probes


def _results(check: str, calls: Mapping[str, Any], seconds: float, fix: str, fix_timeout: str) -> dict[str, Any]:
    """Returns the results of calls by name.

    It stops at the first failure, because the other ranks may be waiting for the failed rank.
    """
    deadline = time.monotonic() + seconds
    pending = {ref: name for name, ref in calls.items()}
    results = {}
    while pending:
        ready, _ = mobula.wait(list(pending), timeout=max(0.0, deadline - time.monotonic()))
        if not ready:
            raise CheckFailed(
                check, f"No answer within {seconds:g} s from {_some(list(pending.values()))}.", fix_timeout
            )
        name = pending.pop(ready[0])
        try:
            results[name] = mobula.get(ready[0])
        except RayError as e:
            reason = " ".join(str(getattr(e, "cause", None) or e).split())
            raise CheckFailed(check, f"The actor of {name} failed: {reason:.600}", fix) from e
    return {name: results[name] for name in calls}


def _judge_devices(devices: Mapping[str, Device]) -> None:
    users: dict[str, list[str]] = defaultdict(list)
    for name, device in devices.items():
        users[device.uuid].append(name)
    for uuid, names in users.items():
        if len(names) > 1:
            raise CheckFailed("devices", f"Several actors compute on the device {uuid}: {_some(names)}.", _FIX_DEVICES)
    _report(
        "ok",
        "devices",
        "Each actor has one device, and no two have the same UUID: "
        f"{_some(sorted({d.model for d in devices.values()}))}.",
    )
    if names := [name for name, device in devices.items() if device.shared_bytes < _SHARED_BYTES_MIN]:
        _report(
            "warning",
            "shared memory",
            f"/dev/shm has less than 1 GB for {_some(names)}.",
            "Use --shm-size=1g, or mount an emptyDir in memory.",
        )
    if names := [name for name, device in devices.items() if device.lacks_locked_memory]:
        fix = "Use LimitMEMLOCK=infinity, or --ulimit memlock=-1."
        _report("warning", "limits", f"InfiniBand needs locked memory, which is limited for {_some(names)}.", fix)


def _check(seconds: float) -> None:
    probes = _start_probes()
    calls = {name: probe.describe.remote() for name, probe in probes.items()}
    slow = (
        "Other work may hold a part of a GPU, or the import of torch may be slow. Look at `mobula status`, "
        "or raise --timeout."
    )
    _judge_devices(_results("devices", calls, seconds, _FIX_DEVICES, slow))
    group = f"doctor-{mobula.get_runtime_context().get_job_id()}"
    calls = {
        name: probe.allreduce.remote(group, rank, len(probes)) for rank, (name, probe) in enumerate(probes.items())
    }
    _results("all-reduce", calls, seconds, _FIX_NCCL, _FIX_NCCL)
    scope = f"on {len(probes)} GPUs" if len(probes) > 1 else "on one GPU, so no connection was tested"
    _report("ok", "all-reduce", f"NCCL gave the correct sum {scope}.")


def main(seconds: float, address: str) -> None:
    """Runs the checks. ``seconds`` limits each step. The actors stop with the job."""
    try:
        mobula.init(address or None, log_to_driver=False, reconnect=False)
        _check(seconds)
    except CheckFailed as e:
        _report("error", *e.args)
    except (ConnectionError, RayError) as e:
        _report(
            "error",
            "cluster",
            " ".join(str(e).split()),
            "Name a running cluster with --address, or use --address local.",
        )
    finally:
        mobula.shutdown()


if __name__ == "__main__":
    main(float(sys.argv[1]), sys.argv[2])
