"""Deploys the applications of a configuration file, each imported in a worker that has its runtime environment."""

from __future__ import annotations

import contextlib
import dataclasses
import glob
import os
import secrets
from typing import Any

import mobula
from mobula._library_api import environments
from mobula._library_api.environments import resolve_environment
from mobula.exceptions import RayError, RayTaskError
from mobula.serve import _actors, _api
from mobula.serve._manifest import ApplicationEntry, Manifest, as_json, parse_manifest
from mobula.serve._specs import AppSpec
from mobula.serve.config import HTTPOptions, parse
from mobula.serve.exceptions import DeployError, RayServeException


def deploy_config(
    config: dict[str, Any], *, declarative: bool = True, path: str | None = None, revision: str = "", wait: bool = True
) -> list[AppSpec]:
    """Deploys the content of a file, and returns when its applications run.

    If an import fails or an option is refused, nothing changes.

    If ``declarative`` is set, the applications of earlier files that this one lacks are deleted. ``path`` is where the
    file is. Running replicas are replaced if they were deployed with another ``revision``. Without ``wait``, it returns
    when the controller has the applications, which then wait for resources without a time limit.
    """
    manifest = parse_manifest(config)
    submitted = as_json(config)
    _actors.find_controller()  # It refuses an earlier version of Serve before the imports take their time.
    with contextlib.ExitStack() as undo:
        building = []
        for entry in (_with_snapshots(entry, path) for entry in manifest.entries()):
            name, launcher = _api.create_launcher(entry.runtime_env)
            undo.callback(_actors.kill, name)
            building.append((entry, name, launcher.build.remote(entry, revision)))
        specs = []
        failures = []
        for (entry, name, built), original in zip(building, submitted["applications"], strict=True):
            try:
                deployments, fingerprint = mobula.get(built)
            except RayError as e:  # The other imports must finish too, so that what they store is deleted.
                reason = e.cause if isinstance(e, RayTaskError) and isinstance(e.cause, RayServeException) else e
                failures.append(f"application {entry.name!r} could not be imported: {reason}")
                continue
            for value in (value for deployment in deployments for value in deployment.stored_values()):
                undo.callback(value.delete)
            source = original if declarative else None
            specs.append(
                AppSpec(
                    entry.name,
                    entry.route_prefix,
                    deployments,
                    name,
                    secrets.token_hex(8),
                    fingerprint,
                    source,
                    waits_for_nodes=not wait,
                )
            )
        if failures:
            raise DeployError("\n".join(failures))
        _start(manifest)
        undo.pop_all()
    source_file = submitted if declarative else None
    if wait:
        _api.deploy(specs, source_file)
    else:
        _api.call("submit", specs, source_file)
    return specs


def _with_snapshots(entry: ApplicationEntry, path: str | None) -> ApplicationEntry:
    """Replaces the local directories in an entry's runtime environment by snapshots.

    The snapshots are named after their content.

    The configuration file at ``path`` is left out of the working directory. Otherwise every change of the file would
    replace the replicas.
    """
    try:
        environment = environments.check_job(entry.runtime_env)
        if path is not None and os.path.isdir(directory := environment.get("working_dir", "")):
            environment["excludes"] = [
                *environment.get("excludes", ()),
                "/" + glob.escape(os.path.relpath(path, directory)),
            ]
        return dataclasses.replace(entry, runtime_env=resolve_environment(environment))
    except (TypeError, ValueError, RayError) as e:
        raise DeployError(f"the runtime_env of application {entry.name!r}: {e}") from None


def _start(manifest: Manifest) -> None:
    """Starts Serve unless it runs. Raises DeployError if it runs with other HTTP options than the file sets."""
    given = manifest.given_http_options()
    wanted = parse(HTTPOptions, given)
    in_force = _api.start_serve(wanted, None)  # The controller reads the logging options from the current file.
    if differing := [name for name in given if getattr(in_force, name) != getattr(wanted, name)]:
        details = ", ".join(
            f"{name} is {getattr(in_force, name)!r}, not {getattr(wanted, name)!r}" for name in differing
        )
        raise DeployError(
            f"Serve is already running with other HTTP options ({details}): "
            "run `mobula serve shutdown` first to change them"
        )
