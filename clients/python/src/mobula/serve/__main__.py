"""The commands of ``mobula serve``."""

from __future__ import annotations

import argparse
import contextlib
import dataclasses
import json
import os
import secrets
import signal
import sys
import time
from collections.abc import Sequence
from typing import Any

import mobula
from mobula import serve
from mobula._library_api.environments import files_in, merge
from mobula._library_api.local_node import long_running_address
from mobula.serve import _actors, _api, _logins, _manifest, _rays_serve
from mobula.serve._deploy import deploy_config
from mobula.serve._specs import AppSpec
from mobula.serve.config import ProxyLocation
from mobula.serve.exceptions import RayServeException

_RELOAD_POLL_S = 0.5
_NOT_WATCHED = (".*", "__pycache__", "*.pyc", "*~", "*.log", "venv", "node_modules")


def _argument(text: str) -> tuple[str, str]:
    name, equals, value = text.partition("=")
    if not equals:
        raise argparse.ArgumentTypeError(f"{text!r} is not of the form key=value")
    return name, value


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="mobula serve")
    commands = parser.add_subparsers(dest="command", required=True)
    run, deploy, build, start, status, config, shutdown = map(
        commands.add_parser, ("run", "deploy", "build", "start", "status", "config", "shutdown")
    )
    for command in (run, deploy, start, status, config, shutdown):
        command.add_argument(
            "--address",
            "-a",
            help="the node's address, as mobula up prints it (default: $MOBULA_ADDRESS, or the default node)",
        )
    for command in (run, deploy, build):
        command.add_argument(
            "--app-dir", "-d", default=".", help="the directory from which modules are imported (default: .)"
        )
    for command in (run, deploy):
        command.add_argument(
            "target", help="module:name of an application or of a function that builds one, or a YAML file"
        )
        command.add_argument(
            "arguments",
            nargs="*",
            default=[],
            type=_argument,
            metavar="key=value",
            help="arguments for a builder function, as a dict",
        )
        command.add_argument("--name", help="the application's name (default: default)")
        command.add_argument("--route-prefix", help="the application's HTTP path (default: /)")
        command.add_argument("--host", help="the address to listen on (default: 127.0.0.1)")
        command.add_argument("--port", type=int, help="the HTTP port; 0 picks a free port (default: 8000)")
        command.add_argument(
            "--working-dir",
            help="a directory or a URI that is sent to all nodes, and in which the application is imported",
        )
        environment = command.add_mutually_exclusive_group()
        environment.add_argument(
            "--runtime-env", metavar="FILE", help="a YAML file with the application's runtime environment"
        )
        environment.add_argument(
            "--runtime-env-json", metavar="JSON", type=json.loads, help="the application's runtime environment, as JSON"
        )
    waiting = run.add_mutually_exclusive_group()
    waiting.add_argument(
        "--blocking", action="store_true", help="serve until interrupted, and then delete the applications (default)"
    )
    waiting.add_argument(
        "--non-blocking", action="store_true", help="return when the applications are ready; this needs a running node"
    )
    run.add_argument(
        "--reload",
        "-r",
        action="store_true",
        help="deploy again when a file changes in --working-dir, or else in --app-dir",
    )
    build.add_argument("import_paths", nargs="+", metavar="module:name", help="the applications")
    build.add_argument("--output-path", "-o", help="the file to write (default: standard output)")
    start.add_argument("--http-host", help="the address to listen on (default: 127.0.0.1)")
    start.add_argument("--http-port", type=int, help="the HTTP port; 0 picks a free port (default: 8000)")
    start.add_argument(
        "--proxy-location",
        choices=[location.value for location in ProxyLocation],
        help="where HTTP proxies run (default: one proxy, on this node)",
    )
    for command in (status, config):
        command.add_argument("--name", "-n", help="show only this application")
    shutdown.add_argument("--yes", "-y", action="store_true", help="do not ask for confirmation at a terminal")
    return parser


def _parse(words: Sequence[str]) -> argparse.Namespace:
    """Parses a command line. Unlike ``parse_args``, it also accepts ``key=value`` after an option."""
    parser = _parser()
    options, rest = parser.parse_known_args(words)
    if unknown := [word for word in rest if "arguments" not in options or word.startswith("-") or "=" not in word]:
        parser.error(f"unrecognized arguments: {' '.join(unknown)}")
    if rest:
        options.arguments = [*options.arguments, *map(_argument, rest)]
    return options


def _given(options: argparse.Namespace, *names: str) -> dict[str, Any]:
    return {name: getattr(options, name) for name in names if getattr(options, name) is not None}


def _is_file(options: argparse.Namespace) -> bool:
    return bool(options.target.endswith((".yaml", ".yml")))


def _read_config(options: argparse.Namespace) -> dict[str, Any]:
    """Returns the content of the file that the command names, or of a file that says the same as the command."""
    named = _given(options, "name", "route_prefix")
    if _is_file(options) and (named or options.arguments):
        raise RayServeException("with a YAML file, names, routes and arguments must be set in the file")
    entry = {"import_path": options.target, "args": dict(options.arguments), **named}
    config: dict[str, Any] = _manifest.read(options.target) if _is_file(options) else {"applications": [entry]}
    environment = options.runtime_env_json or (options.runtime_env and _manifest.read_yaml(options.runtime_env)) or {}
    if not isinstance(environment, dict):
        raise RayServeException(f"a runtime environment must be a mapping, not {environment!r}")
    if environment := environment | _given(options, "working_dir"):
        for entry in config["applications"]:
            entry["runtime_env"] = merge(entry.get("runtime_env") or {}, environment)
    if address := _given(options, "host", "port"):
        config["http_options"] = {**(config.get("http_options") or {}), **address}
    try:
        _manifest.parse_manifest(config)
    except (TypeError, ValueError) as e:
        raise RayServeException(str(e)) from None
    return config


def _deploy(options: argparse.Namespace, *, stays: bool) -> Sequence[AppSpec | serve.RunTarget]:
    """Deploys the target of the command, and prints where it is served."""
    config = _read_config(options)
    manifest = _manifest.parse_manifest(config)
    targets: list[serve.RunTarget] = []
    if not (_is_file(options) or manifest.entries()[0].runtime_env or getattr(options, "reload", False)):
        # The application is imported here, so it sees this command's environment variables and may call init itself.
        targets = [serve.RunTarget(entry.application(), entry.name, entry.route_prefix) for entry in manifest.entries()]
    if not mobula.is_initialized():
        mobula.init(options.address or (long_running_address() if stays else None), reconnect=False)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    if targets:
        serve.start(http_options=manifest.http_options)
        serve.run_many(targets)
        return targets
    if not _is_file(options):  # As with `serve.run`, the code is taken to be new.
        return deploy_config(config, declarative=False, revision=secrets.token_hex(8))
    watched = _watched_files(options) if getattr(options, "reload", False) else {}
    others = {
        path: changed for path, changed in watched.items() if os.path.abspath(path) != os.path.abspath(options.target)
    }
    return deploy_config(_with_deployed_logins(config), path=options.target, revision=repr(others) if others else "")


def _with_deployed_logins(config: dict[str, Any]) -> dict[str, Any]:
    """Gives the entries from ``serve config`` their logins back, from the applications that are deployed."""
    if not _logins.has_hidden(config):
        return config
    deployed = _api.call_if_running("entries") or {}
    entries = []
    for given, parsed in zip(config["applications"], _manifest.parse_manifest(config).entries(), strict=True):
        entries.append(_logins.restore(given, deployed.get(parsed.name)))
        if _logins.has_hidden(entries[-1]):
            print(
                f"mobula serve: application {parsed.name!r} has a URI with ***, whose login is not known on this "
                "cluster. Put the login into the file",
                file=sys.stderr,
                flush=True,
            )
    return {**config, "applications": entries}


def _announce(applications: Sequence[AppSpec | serve.RunTarget]) -> None:
    url = serve.connect().root_url
    for app in applications:
        print(f"{app.name} is ready" + (f" at {url}{app.route_prefix}" if url and app.route_prefix else ""), flush=True)


def _watched_files(options: argparse.Namespace) -> dict[str, int]:
    """Returns the modification times of the files whose change causes a reload."""
    times = {}
    paths = [options.target] if _is_file(options) else []
    with contextlib.suppress(OSError):  # A directory was removed during the walk, and the next walk sees the result.
        paths += files_in(options.working_dir or options.app_dir, _NOT_WATCHED)
    for path in paths:
        with contextlib.suppress(OSError):
            times[path] = os.stat(path).st_mtime_ns
    return times


def _run(options: argparse.Namespace) -> None:
    """Deploys the target, waits for a signal, and deletes what it has deployed."""
    if options.reload and options.non_blocking:
        raise RayServeException("--reload keeps the command running, so it cannot be combined with --non-blocking")
    if options.reload and not os.path.isdir(options.working_dir or options.app_dir):
        raise RayServeException(f"--reload needs a local directory, not {options.working_dir or options.app_dir}")
    if options.non_blocking:
        _announce(_deploy(options, stays=True))
        return
    seen = _watched_files(options) if options.reload else {}
    applications = _deploy(options, stays=False)
    with contextlib.suppress(KeyboardInterrupt):
        _announce(applications)
        while options.reload and _api.call_if_running("endpoints") is not None:
            time.sleep(_RELOAD_POLL_S)
            if (files := _watched_files(options)) != seen:
                seen = files
                try:
                    _announce(applications := _deploy(options, stays=False))
                except RayServeException as e:
                    print(f"mobula serve: the last working version keeps serving. {e}", file=sys.stderr, flush=True)
        _api.wait_for_shutdown()
        return
    for app in applications:
        serve.delete(app.name)
    if not serve.status().applications:
        serve.shutdown()


def _build(options: argparse.Namespace) -> None:
    text = "# This file was written by `mobula serve build`.\n\n" + _manifest.to_yaml(
        _manifest.generate(options.import_paths)
    )
    if options.output_path is None:
        print(text, end="")
        return
    try:
        with open(options.output_path, "w", encoding="utf-8") as file:
            file.write(text)
    except OSError as e:
        raise RayServeException(str(e)) from None


def _start(options: argparse.Namespace) -> None:
    mobula.init(options.address or long_running_address(), reconnect=False)
    try:
        url = serve.start(options.proxy_location, http_host=options.http_host, http_port=options.http_port).root_url
    except ValueError as e:
        raise RayServeException(str(e)) from None
    print(f"Serve listens at {url}" if url else "Serve runs without HTTP")


def _status(options: argparse.Namespace) -> None:
    mobula.init(options.address or long_running_address(), namespace=_actors.OWN_JOBS, reconnect=False)
    status = _rays_serve.status() if _rays_serve.runs() else dataclasses.asdict(serve.status())
    if options.name is not None and options.name not in status["applications"]:
        raise RayServeException(f"there is no application {options.name!r}")
    print(json.dumps(_logins.hide(status if options.name is None else status["applications"][options.name]), indent=2))


def _config(options: argparse.Namespace) -> None:
    mobula.init(options.address or long_running_address(), namespace=_actors.OWN_JOBS, reconnect=False)
    deployed = _rays_serve.entries() if _rays_serve.runs() else _api.call_if_running("entries") or {}
    entries = [entry for name, entry in deployed.items() if options.name in (None, name)]
    if options.name is not None and not entries:
        raise RayServeException(f"no application {options.name!r} has been deployed from a file")
    print(
        "---\n".join(map(_manifest.to_yaml, _logins.hide(entries)))
        or "# No application has been deployed from a file.\n",
        end="",
    )


def _shutdown(options: argparse.Namespace) -> None:
    mobula.init(options.address or long_running_address(), namespace=_actors.OWN_JOBS, reconnect=False)
    if (
        not options.yes
        and sys.stdin.isatty()
        and input("Delete all Serve applications of this cluster? [y/N] ").strip().lower() not in ("y", "yes")
    ):
        raise RayServeException("nothing was deleted")
    serve.shutdown()


_COMMANDS = {
    "run": _run,
    "deploy": lambda options: _announce(_deploy(options, stays=True)),
    "build": _build,
    "start": _start,
    "status": _status,
    "config": _config,
    "shutdown": _shutdown,
}


def main() -> None:
    """Runs the command that the arguments name."""
    options = _parse(sys.argv[1:])
    if "app_dir" in options:
        sys.path.insert(0, os.path.abspath(options.app_dir))
    try:
        _COMMANDS[options.command](options)
    except (RayServeException, ConnectionError) as e:
        sys.exit(f"mobula serve: {e}")
    except (KeyboardInterrupt, EOFError):
        sys.exit(128 + signal.SIGINT)


if __name__ == "__main__":
    main()
