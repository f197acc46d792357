"""What drivers, the controller, replicas and handles tell each other."""

from __future__ import annotations

import re
import secrets
from collections import Counter
from dataclasses import dataclass, field, fields
from typing import Any, NamedTuple
from urllib.parse import quote

from mobula.serve._store import StoredValue
from mobula.serve.config import DeploymentConfig, HTTPOptions, LoggingConfig

CALLS_MAX = 100_000
"""The concurrency of Serve's actors, most of whose calls only wait."""


def key_of(app: str, deployment: str) -> str:
    """Returns the name of a deployment among those of all applications."""
    return f"{quote(app, safe=':')}/{deployment}"


def new_replica_id(key: str) -> str:
    """Returns an id that begins with the name of the deployment, and is safe in the name of a file."""
    return f"{re.sub(r'[^A-Za-z0-9_]+', '_', key.partition('/')[2])[:40]}-{secrets.token_hex(4)}"


class Batching(NamedTuple):
    """How the requests of a backend are gathered."""

    size: int | None
    wait_s: float


@dataclass(frozen=True, slots=True)
class DeploymentSpec:
    """A deployment as it is to run.

    Only replicas open ``code``: the class or function, its arguments, and its keyword arguments.
    """

    app: str
    name: str
    version: str  # replicas of another are replaced
    # without user_config and the autoscaling policy, which the controller may be unable to unpickle
    config: DeploymentConfig
    code: StoredValue
    user_config: StoredValue | None
    routed: bool = False  # whether HTTP is expected
    backend: Batching | None = None  # set for a backend of `Client`, which gets requests of another class
    policy: StoredValue | None = None  # the custom autoscaling policy

    @property
    def key(self) -> str:
        return key_of(self.app, self.name)

    @property
    def initial_replicas(self) -> int:
        scaling = self.config.autoscaling_config
        return self.config.num_replicas if scaling is None else scaling.initial_replicas or scaling.min_replicas

    def stored_values(self) -> list[StoredValue]:
        """Returns the values that the deployment has in the control plane."""
        return [value for value in (self.code, self.user_config, self.policy) if value is not None]

    def demand(self) -> Counter[str]:
        """Returns the resources of one replica."""
        options = self.config.ray_actor_options
        own = {
            "CPU": options.get("num_cpus", 1),
            "GPU": options.get("num_gpus"),
            "memory": options.get("memory"),
            **(options.get("resources") or {}),
        }
        total: Counter[str] = Counter()
        for bundle in self.config.placement_group_bundles or [own]:
            total.update({name: amount for name, amount in bundle.items() if amount})
        return total


@dataclass(frozen=True, slots=True)
class AppSpec:
    """An application. A deployment stands after those that it calls, so the last is the ingress."""

    name: str
    route_prefix: str | None
    deployments: list[DeploymentSpec]
    launcher: str  # the name of the actor that creates its replicas
    id: str  # identifies this submission, so that the controller recognizes a repeated call
    # of its entry and its source files, if it was imported by a command; an equal one changes nothing
    fingerprint: str = ""
    # its entry in the configuration file, as submitted; None if it does not come from a file
    entry: dict[str, Any] | None = None
    # It comes from the REST API. KubeRay sends a file only once, and before the workers have joined.
    waits_for_nodes: bool = False


class Accepted(NamedTuple):
    """What a submission has started. It has taken effect when these applications run or are gone."""

    # the ids of their specs, by name; a file's target capacity also affects applications that it does not list
    deploying: dict[str, str]
    deleting: list[str]


@dataclass(frozen=True, slots=True)
class Settings:
    """The options with which Serve was started."""

    http: HTTPOptions
    logging_config: LoggingConfig | None
    binary: str  # the mobula program of the driver, which may be on another machine
    node: str  # the node of the only proxy, or of the first one
    detached: bool = True


@dataclass(frozen=True, slots=True)
class Endpoint:
    """A route that shares its requests out among the ingresses of applications.

    ``traffic`` has their shares by their names.
    """

    route: str | None
    methods: list[str]
    traffic: dict[str, float]


@dataclass(frozen=True, slots=True)
class Table:
    """What a handle must know of a deployment."""

    replicas: tuple[str, ...]  # ids
    max_ongoing: int
    max_queued: int
    failure: str  # why no replica starts
    # The nodes of the replicas. A replica never moves, and a table that has passed an earlier version lacks them.
    nodes: tuple[str, ...] = field(default=(), compare=False)
    on_trial: bool = False  # Callers then prefer no node, so that the new replicas get their share of the requests.

    def preferred_nodes(self) -> dict[str, str]:
        """Returns the node whose callers prefer a replica, by the replica's id."""
        return {} if self.on_trial else dict(zip(self.replicas, self.nodes, strict=False))

    def __setstate__(self, state: list[Any]) -> None:
        Table.__init__(self, *state[: len(fields(self))])  # Another version may have fewer or more fields.
