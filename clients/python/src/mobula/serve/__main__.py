"""The commands ``mobula serve run``, ``deploy``, ``status`` and ``shutdown``."""

from __future__ import annotations

import argparse
import contextlib
import dataclasses
import json
import os
import signal
import sys

import mobula
from mobula import serve
from mobula.serve import _api, _manifest
from mobula.serve.exceptions import RayServeException


def _argument(text: str) -> tuple[str, str]:
    name, equals, value = text.partition("=")
    if not equals:
        raise argparse.ArgumentTypeError(f"{text!r} is not of the form key=value")
    return name, value


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="mobula serve")
    commands = parser.add_subparsers(dest="command", required=True)
    for name in ("run", "deploy", "status", "shutdown"):
        command = commands.add_parser(name)
        command.add_argument("--address", help="the node, as mobula up prints it (default: $MOBULA_ADDRESS, else that of a plain mobula up)")
        if name in ("run", "deploy"):
            command.add_argument("target", help="module:name of an application or of a function that builds one, or a YAML file")
            command.add_argument("arguments", nargs="*", default=[], type=_argument, metavar="key=value", help="given to such a function as a dict")
            command.add_argument("--app-dir", default=".", help="where modules are looked for (default: .)")
            command.add_argument("--name", help="the application's name (default: default)")
            command.add_argument("--route-prefix", help="its path (default: /)")
            command.add_argument("--host", help="the address to listen on (default: 127.0.0.1)")
            command.add_argument("--port", type=int, help="the port; 0 for any that is free (default: 8000)")
    return parser


def _given(options: argparse.Namespace, *names: str) -> dict[str, object]:
    return {name: getattr(options, name) for name in names if getattr(options, name) is not None}


def _read_manifest(options: argparse.Namespace) -> _manifest.Manifest:
    named = _given(options, "name", "route_prefix")
    if not options.target.endswith((".yaml", ".yml")):
        return _manifest.Manifest([{"import_path": options.target, "args": dict(options.arguments), **named}])
    if named or options.arguments:
        raise RayServeException("with a YAML file, names, routes and arguments stand in the file")
    return _manifest.read(options.target)


def _serve(options: argparse.Namespace) -> None:
    """Deploys the target; ``run`` then waits for a signal, and takes away what it has added."""
    sys.path.insert(0, os.path.abspath(options.app_dir))
    manifest = _read_manifest(options)
    targets = manifest.targets()
    stays = options.command == "deploy"
    if not mobula.is_initialized():  # else the application's module has seen to it
        mobula.init(options.address or ("auto" if stays else None))
    http = {**manifest.http_options, **_given(options, "host", "port")}
    url = serve.start(manifest.proxy_location, http, logging_config=manifest.logging_config).root_url
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    serve.run_many(targets)
    with contextlib.suppress(KeyboardInterrupt):
        for target in targets:
            print(f"{target.name} is ready" + (f" at {url}{target.route_prefix}" if url and target.route_prefix else ""), flush=True)
        if not stays:
            _api.wait_for_shutdown()
        return
    for target in targets:
        serve.delete(target.name)
    if not serve.status().applications:
        serve.shutdown()


def main() -> None:
    """Runs the command that the arguments name."""
    options = _parser().parse_args()
    try:
        if options.command in ("run", "deploy"):
            _serve(options)
            return
        mobula.init(options.address or "auto")
        if options.command == "status":
            print(json.dumps(dataclasses.asdict(serve.status()), indent=2))
        else:
            serve.shutdown()
    except (RayServeException, ConnectionError) as e:
        sys.exit(f"mobula serve: {e}")
    except KeyboardInterrupt:
        sys.exit(128 + signal.SIGINT)


if __name__ == "__main__":
    main()
