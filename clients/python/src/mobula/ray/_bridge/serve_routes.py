"""The routes below ``/api/serve`` for Ray's own Serve. The docstring of ``mobula.serve._rest`` has the protocol."""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Iterator
from importlib import import_module
from typing import Any

import mobula
from mobula.exceptions import RayError

Answer = dict[str, Any]

_NAMESPACE = "serve"
# Lists of jobs hide this namespace, which is for the commands that run no code of the user.
_OWN_JOBS = "mobula.dev/serve"
_CONTROLLER = "SERVE_CONTROLLER_ACTOR"
# The keys of a file that are also parameters of serve.start. Older releases lack the last two.
_START_OPTIONS = ("proxy_location", "logging_config", "tracing_config", "controller_options")


def _connect(address: str, namespace: str = _OWN_JOBS) -> None:
    mobula.init(address, namespace=namespace, log_to_driver=False, reconnect=False)


def _deploy(address: str) -> Iterator[Answer]:
    config = import_module("ray.serve.schema").ServeDeploySchema(**json.loads(sys.stdin.readline()))
    yield {}
    if sys.stdin.readline():
        _connect(address, _NAMESPACE)
        options = {name: value for name in _START_OPTIONS if (value := getattr(config, name, None)) is not None}
        import_module("ray.serve").start(
            http_options=dict(config.http_options), grpc_options=dict(config.grpc_options), **options
        )
        client = import_module("ray.serve.context")._get_global_client()
        if "logging_config" in options:  # If Serve was running, start has ignored it.
            client.update_global_logging_config(options["logging_config"])
        client.deploy_apps(config)
        yield {}


def _details(address: str) -> Iterator[Answer]:
    _connect(address)
    while sys.stdin.readline():
        try:
            controller: Any = mobula.get_actor(_CONTROLLER, _NAMESPACE)
        except ValueError:
            yield {"details": None}
        else:
            yield {"details": mobula.get(controller.get_serve_instance_details.remote())}


def _shutdown(address: str) -> Iterator[Answer]:
    if sys.stdin.readline():
        _connect(address)
        import_module("ray.serve").shutdown()
        yield {}


def main() -> None:
    """Runs the command that the arguments name."""
    command, address = sys.argv[1:]
    with open(os.dup(1), "w", encoding="utf-8") as answers:
        os.dup2(2, 1)  # Nothing else may write between the answers.
        serve_error = import_module("ray.serve.exceptions").RayServeException
        try:
            for answer in {"deploy": _deploy, "details": _details, "shutdown": _shutdown}[command](address):
                print(json.dumps(answer), file=answers, flush=True)
        except (serve_error, RayError, OSError, TypeError, ValueError) as error:
            print(json.dumps({"error": str(error) or type(error).__name__}), file=answers, flush=True)


if __name__ == "__main__":
    main()
