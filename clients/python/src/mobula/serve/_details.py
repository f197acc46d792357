"""The state of Serve in the form of Ray's REST API.

Ray's clients refuse keys that they do not know in an application or a deployment.
"""

from __future__ import annotations

from typing import Any

import mobula
from mobula.serve import _actors, _applications
from mobula.serve._control_loop import ControlLoop
from mobula.serve._controller_state import App, Deployment, State
from mobula.serve.schema import DeploymentStatusOverview

_COPIED_OPTIONS = (
    "max_ongoing_requests",
    "max_queued_requests",
    "graceful_shutdown_wait_loop_s",
    "graceful_shutdown_timeout_s",
    "health_check_period_s",
    "health_check_timeout_s",
)


def describe(loop: ControlLoop) -> dict[str, Any]:
    """Returns the controller, the proxies and the applications."""
    state = loop.state
    http = loop.state.settings.http
    reports = loop.proxies.reports()
    proxies = {
        node: {
            "node_id": node,
            "actor_name": state.proxies.get(node),
            "status": status,
            "url": reports[node].url,
            "message": reports[node].error,
        }
        for node, status in loop.proxies.statuses().items()
    }
    listening = {
        "host": http.host,
        "port": http.port,
        "root_path": http.root_path,
        "request_timeout_s": http.request_timeout_s,
    }
    return {
        "controller_info": {"node_id": mobula.get_runtime_context().get_node_id(), "actor_name": _actors.CONTROLLER},
        "proxy_location": "Disabled" if http.host is None else http.location,
        "http_options": None if http.host is None else listening,
        "proxies": proxies,
        "applications": {name: _application(loop, app) for name, app in state.apps.items()},
        "target_capacity": state.target_capacity,
    }


def _application(loop: ControlLoop, app: App) -> dict[str, Any]:
    overview = _applications.overview(loop.state, app, loop.nodes)
    spec = app.target or app.routed
    deployments = [deployment for deployment in loop.state.deployments.values() if deployment.spec.app == app.name]
    return {
        "name": app.name,
        "route_prefix": spec and spec.route_prefix,
        "docs_path": None,
        "status": overview.status.value,
        "message": overview.message,
        "last_deployed_time_s": overview.last_deployed_time_s,
        "deployed_app_config": app.entry,
        "source": "declarative" if app.entry or (spec and spec.entry) else "imperative",
        "deployments": {
            d.spec.name: _deployment(loop.state, d, overview.deployments[d.spec.name]) for d in deployments
        },
        "external_scaler_enabled": False,
    }


def _deployment(state: State, deployment: Deployment, overview: DeploymentStatusOverview) -> dict[str, Any]:
    spec = deployment.spec
    config = deployment.spec.config
    options: dict[str, Any] = {"name": spec.name, **{name: getattr(config, name) for name in _COPIED_OPTIONS}}
    if (scaling := config.autoscaling_config) is None:
        options["num_replicas"] = config.num_replicas
    else:
        options["autoscaling_config"] = {
            name: getattr(scaling, name) for name in ("min_replicas", "max_replicas", "target_ongoing_requests")
        }
    # Ray's clients need the start time of a replica, which the controller does not keep.
    replicas = [
        {
            "replica_id": r.id,
            "state": r.phase.value,
            "node_id": r.node or None,
            "actor_name": _actors.REPLICA + r.id,
            "start_time_s": 0,
        }
        for r in state.replicas_of(spec.key)
    ]
    return {
        "name": spec.name,
        "status": overview.status.value,
        "status_trigger": "UNSPECIFIED",
        "message": overview.message,
        "deployment_config": options,
        "target_num_replicas": deployment.target,
        "required_resources": dict(spec.demand()),
        "replicas": replicas,
    }
