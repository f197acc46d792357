"""The types that `status` returns."""

from __future__ import annotations

import enum
from dataclasses import dataclass, field

from mobula._library_api.ray_options import refuse_attributes
from mobula.serve._context import ReplicaRank

__all__ = [
    "EncodingType",
    "ProxyStatus",
    "ApplicationStatus",
    "ApplicationStatusOverview",
    "DeploymentStatus",
    "DeploymentStatusOverview",
    "ReplicaRank",
    "ServeStatus",
]


class ApplicationStatus(enum.StrEnum):
    """The state of an application. After ``DEPLOY_FAILED`` its former version, if it had one, still serves."""

    NOT_STARTED = "NOT_STARTED"
    DEPLOYING = "DEPLOYING"
    DEPLOY_FAILED = "DEPLOY_FAILED"
    RUNNING = "RUNNING"
    UNHEALTHY = "UNHEALTHY"
    DELETING = "DELETING"


class EncodingType(enum.StrEnum):
    """The values of ``LoggingConfig.encoding``."""

    TEXT = "TEXT"
    JSON = "JSON"


class ProxyStatus(enum.StrEnum):
    """The states of a proxy, to compare with the values of ``ServeStatus.proxies``."""

    STARTING = "STARTING"
    HEALTHY = "HEALTHY"
    UNHEALTHY = "UNHEALTHY"
    DRAINING = "DRAINING"
    DRAINED = "DRAINED"


class DeploymentStatus(enum.StrEnum):
    """The state of a deployment."""

    UPDATING = "UPDATING"
    HEALTHY = "HEALTHY"
    UNHEALTHY = "UNHEALTHY"
    UPSCALING = "UPSCALING"
    DOWNSCALING = "DOWNSCALING"


@refuse_attributes("status_trigger")
@dataclass(frozen=True, slots=True)
class DeploymentStatusOverview:
    """The status of a deployment.

    ``replica_states`` counts its "STARTING", "RUNNING" and "STOPPING" replicas, and omits counts of zero.
    """

    status: DeploymentStatus
    replica_states: dict[str, int]
    message: str


@dataclass(frozen=True, slots=True)
class ApplicationStatusOverview:
    """An application, with its deployments by their names."""

    status: ApplicationStatus
    message: str
    last_deployed_time_s: float
    deployments: dict[str, DeploymentStatusOverview]


@dataclass(frozen=True, slots=True)
class ServeStatus:
    """The proxies by the ids of their nodes, and the applications by their names.

    A proxy is "STARTING", "HEALTHY", "UNHEALTHY" or "DRAINING".
    """

    proxies: dict[str, str] = field(default_factory=dict)
    applications: dict[str, ApplicationStatusOverview] = field(default_factory=dict)
    target_capacity: float | None = None
