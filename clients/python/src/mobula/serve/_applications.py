"""Moves applications from one version to the next. The functions change only the state that they are given."""

from __future__ import annotations

import dataclasses
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from typing import Any

from mobula._library_api.capacity import Capacity
from mobula.serve import _trial
from mobula.serve._autoscaling import bounds_of
from mobula.serve._context import ReplicaRank
from mobula.serve._controller_state import App, Deployment, Phase, Replica, State
from mobula.serve._placement import Node, rank_of
from mobula.serve._reconcile import is_current
from mobula.serve._specs import AppSpec, DeploymentSpec, key_of
from mobula.serve.exceptions import DeployError
from mobula.serve.schema import ApplicationStatus, ApplicationStatusOverview, DeploymentStatus, DeploymentStatusOverview

_CROWDED_MAX_S = 60  # limits.md: replicaWait
"""How long a new application waits for resources that other work is using, or for a node whose launches fail."""
_GROWING_MAX_S = 3600  # limits.md: replicaWaitAutoscaled
"""How long it waits for the next node from the autoscaler."""


def check_route(state: State, path: str | None, owner: str, leaving: Collection[str] = ()) -> None:
    """Raises DeployError if a route belongs to another owner.

    The applications in ``leaving`` are about to give up their routes.
    """
    owners = {
        spec.route_prefix: f"application {app.name!r}"
        for app in state.apps.values()
        if app.name not in leaving
        for spec in app.specs()
    }
    owners |= {endpoint.route: f"endpoint {name!r}" for name, endpoint in state.endpoints.items()}
    if path is not None and owners.get(path, owner) != owner:
        raise DeployError(f"{owner} cannot have the route {path}: {owners[path]} has it")


def check(
    state: State,
    specs: Sequence[AppSpec],
    removed: Collection[str],
    nodes: Mapping[str, Node],
    capacity: float | None,
    cluster: Capacity | None = None,
) -> None:
    """Raises DeployError if the applications conflict with each other or with those that stay.

    It also does so if they need more resources than the cluster can have.
    """
    leaving = {*removed, *(spec.name for spec in specs)}
    total: Counter[str] = Counter()
    for node in nodes.values():
        total.update(node.total)
    for machine in cluster.addable if cluster else ():
        total.update(machine.resources)
    at_most = cluster.at_most if cluster else ""
    others = [
        spec for app in state.apps.values() if app.target and app.name not in leaving for spec in app.target.deployments
    ]
    for number, new in enumerate(specs):
        check_route(state, new.route_prefix, f"application {new.name!r}", leaving)
        for earlier in specs[:number]:
            if earlier.name == new.name:
                raise DeployError(f"two applications have the name {new.name!r}")
            if new.route_prefix is not None and earlier.route_prefix == new.route_prefix:
                raise DeployError(
                    f"application {new.name!r} cannot have the route {new.route_prefix}: "
                    f"application {earlier.name!r} has it"
                )
        for resource in () if new.waits_for_nodes else {name for spec in new.deployments for name in spec.demand()}:
            needs = {
                spec.key: spec.demand()[resource] * bounds_of(spec, capacity).initial
                for spec in (*new.deployments, *others)
            }
            need = max(sum(needs.values()), *(spec.demand()[resource] for spec in new.deployments))
            if round(need, 4) > total[resource]:
                users = ", ".join(f"{key}: {amount:g}" for key, amount in needs.items() if amount) or "one replica"
                raise DeployError(
                    f"Deploying application {new.name} failed: replicas need {need:g} {resource} ({users}), "
                    "and the cluster has "
                    f"{total[resource]:g}{at_most}. Ask for fewer replicas, or for less in ray_actor_options, "
                    "where num_cpus is 1 by default."
                )
        others += new.deployments


def lacks_nodes(state: State, deployment: Deployment, nodes: Mapping[str, Node]) -> bool:
    """Reports whether a deployment may wait for nodes, and would not fit even if the outdated replicas stopped."""
    target = state.apps[deployment.spec.app].target
    if target is None or not target.waits_for_nodes:
        return False
    wanted = [
        state.deployments[spec.key] for app in state.apps.values() if app.target for spec in app.target.deployments
    ]
    demand = deployment.spec.demand()
    needs = {resource: sum(each.spec.demand()[resource] * each.target for each in wanted) for resource in demand}
    return any(
        round(need, 4) > sum(node.total.get(resource, 0) for node in nodes.values()) for resource, need in needs.items()
    )


def submit(state: State, spec: AppSpec, wall_time: float) -> None:
    """Makes a spec the target of its application.

    It does nothing if the application has been built from the same entry and the same source files.

    An application whose replicas fail to start takes the spec in any case, because its launcher or the refs in its
    arguments may be lost.
    """
    app = state.apps.setdefault(spec.name, App(spec.name))
    failing = app.message or any(d.failures or d.failure for d in state.deployments.values() if d.spec.app == app.name)
    app.submission = spec.id
    app.entry = spec.entry
    if spec.fingerprint and app.target and app.target.fingerprint == spec.fingerprint and not failing:
        return
    app.status = ApplicationStatus.DEPLOYING
    app.message = app.job = ""
    app.deployed_at = wall_time
    _set_target(state, app, spec)
    _trial.update_trials(state, app)


def delete(state: State, name: str) -> None:
    """Starts to delete an application, if it exists."""
    if (app := state.apps.get(name)) is not None:
        app.target = None
        app.proven = None
        app.status = ApplicationStatus.DELETING
        app.submission = ""
        app.entry = None


def _set_target(state: State, app: App, target: AppSpec | None) -> None:
    configured = {d.key for former in app.specs() for d in former.deployments if d.user_config is not None}
    app.target = target
    for spec in target.deployments if target else ():
        assert target is not None
        if spec.key in configured and spec.user_config is None:
            _outdate_replicas(state, spec)
        before = state.deployments.pop(spec.key, None)
        bounds = bounds_of(spec, state.target_capacity)
        keeps_scale = before is not None and before.spec.config.autoscaling_config is not None
        replicas = bounds.clamp(before.target) if before and keeps_scale else bounds.initial
        state.deployments[spec.key] = deployment = Deployment(spec, target.launcher, replicas)
        if before is not None:
            deployment.lost, deployment.last_loss = before.lost, before.last_loss


def _outdate_replicas(state: State, spec: DeploymentSpec) -> None:
    """Has the replicas of a version replaced, unless they are known to have no ``user_config``.

    A replica cannot undo a call of ``reconfigure``, so it cannot lose its ``user_config``.
    """
    for replica in state.replicas_of(spec.key):
        if replica.version == spec.version and replica.config_digest != "":
            replica.version = ""


def apply_file(state: State, config: dict[str, Any]) -> list[App]:
    """Applies the options that a configuration file sets for all applications.

    It returns the running applications that must adjust.
    """
    before = (state.target_capacity, state.logging_config())
    state.config, state.target_capacity = config, config.get("target_capacity")
    if (state.target_capacity, state.logging_config()) == before:
        return []
    adjusting = [app for app in state.apps.values() if app.status == ApplicationStatus.RUNNING]
    for app in adjusting:
        app.status = ApplicationStatus.DEPLOYING
    return adjusting


def options_of(state: State, replica: Replica) -> tuple[DeploymentSpec, ReplicaRank, int] | None:
    """Returns the spec, the rank and the world size that a replica should have, or None if the replica is outdated."""
    deployment = state.deployments.get(replica.key)
    if deployment is None or deployment.spec.version != replica.version or replica.rank >= deployment.target:
        return None
    spec = deployment.spec
    if spec.config.logging_config is None and (default := state.logging_config()) is not None:
        spec = dataclasses.replace(spec, config=dataclasses.replace(spec.config, logging_config=default))
    return spec, rank_of(replica, state.replicas_of(replica.key)), deployment.target


def identify(options: tuple[DeploymentSpec, ReplicaRank, int] | None) -> object:
    """Returns a value that is equal for equal results of `options_of`.

    Ranks themselves compare like numbers, without their other fields.
    """
    return options and (options[0], repr(options[1]), options[2])


def _is_settled(state: State, deployment: Deployment, nodes: Mapping[str, Node]) -> bool:
    # A replica may take the whole time of a drain to stop.
    leaving = {node.id for node in nodes.values() if node.draining}
    replicas = [r for r in state.replicas_of(deployment.spec.key) if r.phase != Phase.STOPPING or r.node not in leaving]
    running = len(replicas) == deployment.target and all(
        r.phase == Phase.RUNNING and is_current(r, deployment, nodes) and not _trial.is_held(r, deployment)
        for r in replicas
    )
    if deployment.trial is not None and deployment.trial.unjudged:
        return False
    return running and all(r.configured == identify(options_of(state, r)) for r in replicas)


def gets_requests(state: State, deployment: Deployment) -> bool:
    """Reports whether requests can reach a deployment. An ingress with a new name gets none until the route moves."""
    app = state.apps[deployment.spec.app]
    return _new_ingress(app) != deployment.spec.key


def _new_ingress(app: App) -> str:
    """Returns the key of the ingress that is about to take the route from another deployment, or ""."""
    if app.target is None or app.routed is None:
        return ""
    key = app.target.deployments[-1].key
    return "" if key == app.routed.deployments[-1].key else key


def _wanted_node(spec: DeploymentSpec) -> str:
    if selectors := spec.config.placement_group_bundle_label_selector:
        return f"nodes that match {selectors} and have {dict(spec.demand())} free"
    limit = spec.config.max_replicas_per_node
    return f"a node with {dict(spec.demand())} free" + (f" and fewer than {limit} of its replicas" if limit else "")


def _overdue(deployment: Deployment, now: float) -> str:
    spec = deployment.spec
    if deployment.crowded_since is not None and now - deployment.crowded_since > _CROWDED_MAX_S:
        return f"a replica of {spec.name} has waited {_CROWDED_MAX_S} s for {_wanted_node(spec)}"
    limit = _CROWDED_MAX_S if deployment.launch_failure else _GROWING_MAX_S
    if deployment.growing_since is not None and now - deployment.growing_since > limit:
        why = deployment.launch_failure or "`mobula status` says why"
        return f"the autoscaler has not added {_wanted_node(spec)} for {spec.name} within {limit} s: {why}"
    return ""


def _failure(state: State, deployment: Deployment, now: float, waits_for_nodes: bool) -> str:
    spec = deployment.spec
    if not waits_for_nodes and (overdue := _overdue(deployment, now)):
        return overdue
    return _trial.failure(deployment, state.replicas_of(spec.key)) or (
        deployment.failure
        and f"{spec.name} {'did not start' if deployment.failures else 'was not reconfigured'}: {deployment.failure}"
    )


def advance(state: State, app: App, nodes: Mapping[str, Node], now: float) -> None:
    """Takes the next step of an update, a rollback or a deletion.

    Deployments that are not in the target keep serving until the new deployments are ready, unless the new deployments
    need their resources.
    """
    for deployment in (d for d in state.deployments.values() if d.spec.app == app.name):
        running = sum(r.phase == Phase.RUNNING for r in state.replicas_of(deployment.spec.key))
        deployment.attained = min(deployment.target, max(deployment.attained, running))
    _trial.update_trials(state, app)
    if app.status not in (ApplicationStatus.DEPLOYING, ApplicationStatus.DELETING):
        return
    keys = [spec.key for spec in app.target.deployments] if app.target else []
    wanted = [state.deployments[key] for key in keys]
    waits_for_nodes = app.target is not None and app.target.waits_for_nodes
    failure = next(filter(None, (_failure(state, deployment, now, waits_for_nodes) for deployment in wanted)), "")
    if failure and not app.message:
        app.message = failure
        _set_target(state, app, app.proven)
        return
    done = bool(failure) or all(_is_settled(state, deployment, nodes) for deployment in wanted)
    if not done and all(deployment.crowded_since is None for deployment in wanted):
        return
    ingress = state.deployments.get(_new_ingress(app))
    app.routed = app.target
    if ingress is not None and ingress.trial is not None:  # The former ingress stays until this one has had requests.
        ingress.trial.passed, ingress.trial.trusted = False, frozenset()
        ingress.trial.attempt += 1
        return
    if any(r.key not in state.deployments and r.key.startswith(key_of(app.name, "")) for r in state.replicas.values()):
        return
    if unwanted := [
        key for key, deployment in state.deployments.items() if deployment.spec.app == app.name and key not in keys
    ]:
        # Callers go first, because their last requests need the deployments that they call.
        del state.deployments[unwanted[-1]]
    elif app.status == ApplicationStatus.DELETING:
        del state.apps[app.name]
    elif done:
        app.proven, app.status = (
            app.target,
            ApplicationStatus.DEPLOY_FAILED if app.message else ApplicationStatus.RUNNING,
        )


def routes(state: State) -> dict[str, object]:
    """Returns the routes of the proxies, by path.

    A route that moves between applications goes to its new owner once that is ready.

    A new application has its route from the start, and its requests wait for a replica. So a proxy is healthy before
    the application runs, which KubeRay relies on when it moves a service to a new cluster.
    """
    routed = {
        app.name: app.routed
        for app in sorted(state.apps.values(), key=lambda app: app.routed == app.target)
        if app.routed
    }
    owners = [*(app.target for app in state.apps.values() if app.target and not app.routed), *routed.values()]
    found: dict[str | None, object] = {
        a.route_prefix: {"Name": a.name, "Traffic": {a.deployments[-1].key: 1}} for a in owners
    }
    for name, e in state.endpoints.items():
        traffic = {routed[app].deployments[-1].key: share for app, share in e.traffic.items() if app in routed}
        found[e.route] = {"Name": name, "Exact": True, "Methods": e.methods, "Traffic": traffic}
    return {path: route for path, route in found.items() if path is not None}


def overview(state: State, app: App, nodes: Mapping[str, Node]) -> ApplicationStatusOverview:
    """Returns the status of an application."""
    deployments = {
        d.spec.name: _deployment_overview(state, app, d, nodes)
        for d in state.deployments.values()
        if d.spec.app == app.name
    }
    unhealthy = [name for name, d in deployments.items() if d.status == DeploymentStatus.UNHEALTHY]
    ailing = app.status == ApplicationStatus.RUNNING and bool(unhealthy)
    waiting = (
        f"{d.spec.name}: {deployments[d.spec.name].message}"
        for d in state.deployments.values()
        if d.spec.app == app.name and d.lacks_nodes
    )
    message = app.message or next(waiting, f"these deployments are unhealthy: {', '.join(unhealthy)}" if ailing else "")
    return ApplicationStatusOverview(
        ApplicationStatus.UNHEALTHY if ailing else app.status, message, app.deployed_at, deployments
    )


def _trouble(replicas: Sequence[Replica]) -> str:
    """Describes a running replica that is stuck or fails its health checks, and has not been replaced yet."""
    running = [r for r in replicas if r.phase == Phase.RUNNING]
    stuck = (f"replica {r.id} is stuck: {r.stuck[0]}" for r in running if r.stuck)
    failing = (f"replica {r.id} has failed a health check: {r.failed_check}" for r in running if r.failed_check)
    return next(stuck, "") or next(failing, "")


def _deployment_overview(
    state: State, app: App, deployment: Deployment, nodes: Mapping[str, Node]
) -> DeploymentStatusOverview:
    replicas = state.replicas_of(deployment.spec.key)
    running = sum(r.phase == Phase.RUNNING for r in replicas)
    # Only the replicas that autoscaling has just added may be missing from a healthy deployment.
    expected = max(deployment.attained, bounds_of(deployment.spec, state.target_capacity).least)
    is_scaled = deployment.spec.config.autoscaling_config is not None
    if deployment.failure and app.status != ApplicationStatus.DEPLOYING:
        status = DeploymentStatus.UNHEALTHY
    elif _is_settled(state, deployment, nodes):
        status = DeploymentStatus.HEALTHY
    elif app.status in (ApplicationStatus.DEPLOYING, ApplicationStatus.DELETING):
        status = DeploymentStatus.UPDATING
    elif running < deployment.target:
        status = DeploymentStatus.UPSCALING if is_scaled and running >= expected else DeploymentStatus.UNHEALTHY
    elif is_scaled and any(r.rank >= deployment.target for r in replicas):
        status = DeploymentStatus.DOWNSCALING
    else:
        status = DeploymentStatus.UPDATING
    message = (
        deployment.failure
        if deployment.crowded_since is None
        else f"a replica waits for {_wanted_node(deployment.spec)}"
    )
    if deployment.lacks_nodes:
        message = f"a replica waits until the cluster has {_wanted_node(deployment.spec)}"
    if deployment.growing_since is not None:
        message = f"a replica waits for the autoscaler to add {_wanted_node(deployment.spec)}"
    message = message or _trial.progress(deployment, replicas) or _trouble(replicas)
    if status == DeploymentStatus.UNHEALTHY and not message:
        message = f"{running} of {deployment.target} replicas are running, and the others are being replaced"
    return DeploymentStatusOverview(status, dict(Counter(r.phase.value for r in replicas)), message)
