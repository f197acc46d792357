"""The state of the controller, and the form in which the control plane stores it.

The stored form is JSON, compressed with zlib. It has the fields of the classes below, except those that `_volatile`
marks: a new controller learns those again from the running actors. `FORMAT` must be raised, and `decode` must convert
the older format, when the meaning of a field changes.
"""

from __future__ import annotations

import dataclasses
import enum
import functools
import json
import os
import zlib
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from mobula.exceptions import RayTaskError
from mobula.serve._specs import AppSpec, Batching, DeploymentSpec, Endpoint, Settings
from mobula.serve._store import StoredValue
from mobula.serve.config import AutoscalingConfig, DeploymentConfig, HTTPOptions, LoggingConfig, parse
from mobula.serve.exceptions import RayServeException
from mobula.serve.schema import ApplicationStatus

FORMAT = 3
"""The newest format. Format 2 adds `_SELECTORS`, and format 3 adds ``waits_for_nodes``.

A state is written in the lowest format that can hold it, so that older versions can still read it.
"""

_SELECTORS = "placement_group_bundle_label_selector"


def _volatile(default: Any) -> Any:
    return field(default=default, compare=False, metadata={"volatile": True})


class Phase(enum.StrEnum):
    """The phase of a replica."""

    STARTING = "STARTING"
    RUNNING = "RUNNING"
    STOPPING = "STOPPING"


@dataclass
class Replica:
    """A replica, from the decision to start it until its actor has been killed."""

    id: str
    key: str  # of its deployment
    version: str
    rank: int
    node: str  # empty while a replica in a placement group is starting
    demand: dict[str, float]
    grace_s: float
    phase: Phase = Phase.STARTING
    # set if it has a placement group, which only an actor in the namespace of the application's job can remove
    launcher: str = ""
    waiting: bool = _volatile(False)  # for resources that other work holds
    placed_on: str = _volatile("")  # the node of the first bundle of its placement group
    configured: object = _volatile(None)  # identifies the options that it has applied
    config_digest: str | None = _volatile(None)  # of the last user_config that it was sent; "" for none
    changed_at: float = _volatile(0.0)  # when it was ready with its code and its user_config, on a monotonic clock
    checks_health: bool = _volatile(False)  # whether its class has check_health
    failed_check: str = _volatile("")  # why its last health check has failed
    check_raised: bool = _volatile(False)  # whether that check has raised an exception, and did not just take too long
    stuck: tuple[str, float] | None = _volatile(None)  # why it is stuck, and since which Unix time
    job: str = _volatile("")  # of the program that has deployed it, in hexadecimal

    def note_check(self, reason: str, error: BaseException | None = None) -> None:
        """Records why a health check has failed, or with an empty reason that it has passed."""
        self.failed_check = reason
        self.check_raised = isinstance(error, RayTaskError)


@dataclass(eq=False)
class Trial:
    """What an update has learned about the change of one deployment. `_trial` has the rules."""

    replaces: bool  # whether the change needs new replicas; otherwise it is a user_config
    passed: bool = False
    attempt: int = 0  # counts how often the trial has begun again
    trusted: frozenset[str] = frozenset()  # the ids of the replicas that had passed before a loss
    least_s: float = 0  # how long a replica must last, even without requests and health checks
    unjudged: int = 0  # lost replicas of which it is not yet known whether their nodes are the cause
    losses: int = 0
    last_loss: str = ""  # its reason


@dataclass
class Deployment:
    """The target state of a deployment, and its recent failures. Times are those of a monotonic clock."""

    spec: DeploymentSpec
    launcher: str
    target: int  # the number of replicas
    failures: int = _volatile(0)  # consecutive failed starts
    failure: str = _volatile("")  # why the deployment has failed
    failing_since: float = _volatile(0.0)
    lost: int = _volatile(0)  # replicas that died or were unhealthy
    last_loss: tuple[str, float] | None = _volatile(None)  # the reason and the Unix time of the latest
    launchers_lost: int = _volatile(0)  # consecutive starts that the loss of the launcher has interrupted
    # set while an update changes its code or its user_config
    trial: Trial | None = _volatile(None)  # noqa: RUF009
    attained: int = _volatile(0)  # the most replicas that have run at once, but no more than the target
    retry_at: float = _volatile(0.0)
    crowded_since: float | None = _volatile(None)  # since when a replica has been waiting for resources
    # set instead of crowded_since if the autoscaler can add a node for the replica
    growing_since: float | None = _volatile(None)
    # set instead of crowded_since if the cluster is too small, and the replica waits for nodes to join
    lacks_nodes: bool = _volatile(False)
    launch_failure: str = _volatile("")  # why the autoscaler cannot add that node at present


@dataclass
class App:
    """An application and the progress of its update."""

    name: str
    target: AppSpec | None = None  # the version that is being deployed or is running
    routed: AppSpec | None = None  # the version whose ingress gets the HTTP requests
    proven: AppSpec | None = None  # the last version that ran; a failed update rolls back to it
    status: ApplicationStatus = ApplicationStatus.DEPLOYING
    message: str = ""  # why the last update failed
    deployed_at: float = 0
    submission: str = ""  # the id of the last submitted spec
    entry: dict[str, Any] | None = None  # the last submitted spec's entry in the configuration file
    job: str = _volatile("")  # that has submitted the last spec, in hexadecimal, once it has started a replica

    def specs(self) -> list[AppSpec]:
        """Returns the versions that are in use."""
        return [spec for spec in (self.target, self.routed, self.proven) if spec]


@dataclass
class State:
    """All that the controller knows."""

    settings: Settings
    epoch: int = 0  # counts the controllers that have had this state
    started: bool = False  # whether the first proxy has ever run
    closing: bool = False
    config: dict[str, Any] | None = None  # the last deployed configuration file, as submitted
    target_capacity: float | None = None  # in percent
    apps: dict[str, App] = field(default_factory=dict)
    endpoints: dict[str, Endpoint] = field(default_factory=dict)
    # by key; a deployment comes after those that it calls
    deployments: dict[str, Deployment] = field(default_factory=dict)
    replicas: dict[str, Replica] = field(default_factory=dict)  # by id, oldest first
    proxies: dict[str, str] = field(default_factory=dict)  # the names of their actors, by node

    def logging_config(self) -> LoggingConfig | None:
        """Returns the logging options of the deployments that have none.

        They are those of the file, or else those with which Serve was started.
        """
        of_file = (self.config or {}).get("logging_config")
        return self.settings.logging_config if of_file is None else parse(LoggingConfig, of_file)

    def replicas_of(self, key: str) -> list[Replica]:
        """Returns the replicas of a deployment in all phases."""
        return [replica for replica in self.replicas.values() if replica.key == key]

    def launchers(self) -> set[str]:
        """Returns the names of the launchers that are in use."""
        specs = [spec for app in self.apps.values() for spec in app.specs()]
        of_groups = {replica.launcher for replica in self.replicas.values() if replica.launcher}
        return {spec.launcher for spec in specs} | {d.launcher for d in self.deployments.values()} | of_groups

    def deployment_specs(self) -> list[DeploymentSpec]:
        """Returns the specs of all versions of all deployments."""
        specs = [deployment for app in self.apps.values() for spec in app.specs() for deployment in spec.deployments]
        return [*specs, *(d.spec for d in self.deployments.values())]

    def stored_values(self) -> set[StoredValue]:
        """Returns the values that are in use."""
        return {value for spec in self.deployment_specs() for value in spec.stored_values()}


def _fields(value: Any) -> Any:
    if isinstance(value, os.PathLike):
        return os.fspath(value)
    if isinstance(value, StoredValue):
        return {"id": value.id, "pieces": value.pieces, "digest": value.digest}
    kind: type = type(value)
    return {
        name: getattr(value, name)
        for name in _stored_fields(kind)
        if name not in (_SELECTORS, "waits_for_nodes") or getattr(value, name)
    }


@functools.cache
def _stored_fields(kind: Any) -> list[str]:
    return [f.name for f in dataclasses.fields(kind) if "volatile" not in f.metadata]


def snapshot(state: State) -> list[object]:
    """Returns a value that changes whenever the stored form of a state changes.

    It is much cheaper to create and compare than that form.

    It copies only the mutable classes of this module. Their other fields are replaced and never modified, so they
    compare by identity.
    """
    tables: list[Mapping[str, object]] = [state.apps, state.deployments, state.replicas, state.endpoints, state.proxies]
    records = [state, *state.apps.values(), *state.deployments.values(), *state.replicas.values()]
    return [*(list(table.items()) for table in tables), *map(_fields, records)]


def encode(state: State) -> bytes:
    """Returns the stored form of a state."""
    selects = any(spec.config.placement_group_bundle_label_selector for spec in state.deployment_specs())
    waits = any(spec.waits_for_nodes for app in state.apps.values() for spec in app.specs())
    return zlib.compress(
        json.dumps({"format": 3 if waits else 2 if selects else 1, "state": state}, default=_fields).encode(), 1
    )


def decode(data: bytes) -> State:
    """Returns the state in a stored form. Raises RayServeException if a newer version of Mobula wrote it."""
    document = json.loads(zlib.decompress(data))
    if document["format"] > FORMAT:
        raise RayServeException(
            f"Serve's stored state has format {document['format']}, and this version reads only {FORMAT}: "
            "upgrade Mobula"
        )
    state: State = _read(State, document["state"])
    return state


_NESTED: dict[type, dict[str, Any]] = {
    State: {
        "settings": Settings,
        "apps": {str: App},
        "endpoints": {str: Endpoint},
        "deployments": {str: Deployment},
        "replicas": {str: Replica},
    },
    Settings: {"http": HTTPOptions, "logging_config": LoggingConfig},
    App: {"target": AppSpec, "routed": AppSpec, "proven": AppSpec, "status": ApplicationStatus},
    AppSpec: {"deployments": [DeploymentSpec]},
    Deployment: {"spec": DeploymentSpec},
    DeploymentSpec: {
        "config": DeploymentConfig,
        "code": StoredValue,
        "user_config": StoredValue,
        "policy": StoredValue,
        "backend": Batching,
    },
    DeploymentConfig: {"autoscaling_config": AutoscalingConfig, "logging_config": LoggingConfig},
    Replica: {"phase": Phase},
}
"""The fields that are not plain JSON, by class. ``[T]`` is a list of T, and ``{str: T}`` is a dict of T."""


def _read(kind: Any, value: Any) -> Any:
    if kind is None or value is None:
        return value
    if isinstance(kind, list):
        return [_read(kind[0], item) for item in value]
    if isinstance(kind, dict):
        return {name: _read(kind[str], item) for name, item in value.items()}
    if kind is Batching:
        return Batching(*value)
    if issubclass(kind, enum.Enum):
        return kind(value)
    return kind(**{name: _read(_NESTED.get(kind, {}).get(name), item) for name, item in value.items()})
