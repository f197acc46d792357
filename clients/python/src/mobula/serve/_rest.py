"""The program that a node starts for the routes below ``/api/serve``. services/rayapi has the other side.

Its arguments are a command and the node's address. It reads lines from its standard input, and answers each with one
line of JSON, which has the key ``error`` after a failure. It exits at the end of its input.

* ``deploy`` checks the configuration file in the first line. After the second line, it imports the applications and
  submits them.
* ``details`` answers each line with the state of Serve under the key ``details``.
* ``shutdown`` shuts Serve down after the first line.
"""

from __future__ import annotations

import contextlib
import json
import os
import signal
import sys
from collections.abc import Callable, Iterator
from typing import Any

import mobula
from mobula.exceptions import RayError
from mobula.serve import _actors, _api
from mobula.serve._deploy import deploy_config
from mobula.serve._manifest import Manifest, parse_manifest
from mobula.serve.config import HTTPOptions, ProxyLocation, parse
from mobula.serve.exceptions import RayServeException

Answer = dict[str, Any]


def http_options(manifest: Manifest) -> HTTPOptions:
    """Returns the options with which a file starts Serve.

    As in Ray, every node by default has a proxy that other machines can reach.
    """
    return parse(
        HTTPOptions, {"host": "0.0.0.0", "location": ProxyLocation.EveryNode.value, **manifest.given_http_options()}
    )


def _check(text: str) -> tuple[dict[str, Any], Manifest]:
    config = json.loads(text)
    manifest = parse_manifest(config)
    for column in ("name", "route_prefix"):
        values = [value for entry in manifest.entries() if (value := getattr(entry, column)) is not None]
        if twice := [value for value in values if values.count(value) > 1]:
            raise ValueError(f"two applications have the {column} {twice[0]!r}")
    return config, manifest


def _deploy(connect: Callable[[], object]) -> Iterator[Answer]:
    config, manifest = _check(sys.stdin.readline())
    yield {}
    if sys.stdin.readline():
        connect()
        _api.start_serve(http_options(manifest), None)
        deploy_config(config, wait=False)
        yield {}


def _details(connect: Callable[[], object]) -> Iterator[Answer]:
    connect()
    while sys.stdin.readline():
        if (controller := _actors.find_controller()) is not None and not hasattr(controller, "details"):
            raise RayServeException(
                "an earlier version of Mobula has started Serve: use `mobula serve status`, "
                "or shut Serve down and deploy again"
            )
        yield {"details": _api.call_if_running("details")}


def _shutdown(connect: Callable[[], object]) -> Iterator[Answer]:
    if sys.stdin.readline():
        connect()
        _api.shutdown()
        yield {}


def main() -> None:
    """Runs the command that the arguments name."""
    command, address = sys.argv[1:]

    def connect() -> None:
        mobula.init(
            address, namespace=None if command == "deploy" else _actors.OWN_JOBS, log_to_driver=False, reconnect=False
        )
        # An interrupted deployment then deletes what it has created.
        signal.signal(signal.SIGTERM, signal.default_int_handler)

    with open(os.dup(1), "w", encoding="utf-8") as answers, contextlib.suppress(KeyboardInterrupt):
        os.dup2(2, 1)  # Nothing else may write between the answers.
        try:
            for answer in {"deploy": _deploy, "details": _details, "shutdown": _shutdown}[command](connect):
                print(json.dumps(answer), file=answers, flush=True)
        except (RayServeException, RayError, OSError, TypeError, ValueError) as e:
            print(json.dumps({"error": str(e) or type(e).__name__}), file=answers, flush=True)


if __name__ == "__main__":
    main()
