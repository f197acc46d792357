"""What a driver tells its node of itself when it opens the session, and of the workers that it wants."""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from mobula._program.relay import Relay
    from mobula._runtime_env.copies import Copies


def make_remote_hello(namespace: str | None, logs: bool) -> Any:
    """Returns the first message of a session, with nothing that is valid only on this machine.

    Of the environment, it has only Mobula's settings.
    """
    from mobula._gen import session_pb2
    from mobula._version import __version__
    from mobula._worker import preload

    hello = session_pb2.Hello(
        role=session_pb2.ROLE_DRIVER,
        build=f"mobula {__version__}",
        program=(sys.argv[0] if sys.argv else "") or "python",
        namespace=namespace or "",
        wants_logs=logs,
    )
    hello.worker_env.update({name: os.environ[name] for name in _SETTINGS if name in os.environ})
    # The node's value must not override the driver's choice.
    if "MOBULA_RAY" in os.environ or "MOBULA_RAY_LIBRARIES" in os.environ:
        hello.worker_env["MOBULA_RAY_LIBRARIES"] = os.environ.get("MOBULA_RAY_LIBRARIES", "")
    hello.worker_env[preload.VARIABLE] = preload.used()
    if preload.VARIABLE in os.environ:
        hello.worker_env[preload.CHOICE_VARIABLE] = os.environ[preload.VARIABLE]
    hello.worker_env.update(preload.for_libraries())
    hello.worker_env["MOBULA_RUNTIME_JOB"] = os.urandom(16).hex()  # See mobula._runtime_env.answers.
    return hello


def make_hello(namespace: str | None, logs: bool, *, whole_environment: bool) -> Any:
    """Returns the first message of a session, but for the secret and what belongs to the environment of the job."""
    from mobula._worker import import_path

    hello = make_remote_hello(namespace, logs)
    hello.worker_args.append(sys.executable)
    try:
        hello.working_dir = os.getcwd()
        if saved := os.environ.get("MOBULA_SAVE_FAILED_TASKS"):  # a worker's own directory may be a temporary copy
            hello.worker_env["MOBULA_SAVE_FAILED_TASKS"] = os.path.abspath(saved)
    except OSError:  # it was removed: workers start in a scratch directory
        pass
    # workers of a node of its own are this program's; those of another node have that node's environment
    for name, value in os.environ.items():
        if (
            name.startswith(("OTEL_", "PYTHON"))
            or name in _PASSED_ON
            or (whole_environment and _is_ordinary(name, value))
        ):
            if name not in hello.worker_env:  # in older versions of protobuf, setdefault stores an empty string
                hello.worker_env[name] = value
    is_supplied = "MOBULA_SUPPLIED" in os.environ and _pass_supply_on(hello)
    hello.worker_env[import_path.PATH] = os.pathsep.join(_import_path())
    hello.worker_env[import_path.INSTALLED] = os.pathsep.join(import_path.installed())
    home = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
    # workers must find this package before they know that path
    if os.path.basename(home) not in ("site-packages", "dist-packages") and not is_supplied:
        paths = [p for p in hello.worker_env.get("PYTHONPATH", "").split(os.pathsep) if p]
        if home not in paths:
            hello.worker_env["PYTHONPATH"] = os.pathsep.join([*paths, home])
    return hello


def _pass_supply_on(hello: Any) -> bool:
    """Supplies Mobula to the workers only if the driver's interpreter needs that, and reports whether it does."""
    from mobula._runtime_env import supply

    if supply.is_used():
        hello.worker_env[supply.VARIABLE] = os.environ[supply.VARIABLE]
        return True
    left = supply.withdraw(hello.worker_env)
    hello.worker_env.clear()
    hello.worker_env.update(left)
    return False


_VARIABLE_MAX = 32 << 10


def _is_ordinary(name: str, value: str) -> bool:
    """Reports whether a variable goes to workers: not the runtime's own, and not what would fill the frame."""
    if name.startswith(("MOBULA_ROLE", "MOBULA_PROCESS", "MOBULA_RUNTIME")) or len(value) > _VARIABLE_MAX:
        return False
    try:
        (name + value).encode()
    except UnicodeEncodeError:  # bytes that are no text, which a frame cannot carry
        return False
    return True


_SETTINGS = (
    "MOBULA_GO_PROGRAM", "MOBULA_RUNTIME_ENV_MAX_BYTES", "MOBULA_RAY", "MOBULA_TASK_MAX_RETRIES",
    "RAY_TASK_MAX_RETRIES", "RAY_MAX_LIMIT_FROM_API_SERVER", "RAY_MAX_LIMIT_FROM_DATA_SOURCE",
    "RAY_SERVE_RUN_SYNC_IN_THREADPOOL", "MOBULA_DEBUG_WAIT_SECONDS", "MOBULA_SAVE_FAILED_TASKS", "PYTHONBREAKPOINT",
    "RAY_DEBUG_POST_MORTEM", "MOBULA_SERVE_SOCKETS", "RAY_SERVE_USER_HEALTH_CHECK_PROBE_INTERVAL_S",
    "RAY_SERVE_USER_HEALTH_CHECK_PROBE_TIMEOUT_S", "RAY_SERVE_USER_HEALTH_CHECK_PROBE_MAX_FAIL",
    "RAY_SERVE_SESSION_ID_HEADER_KEY", "RAY_CGRAPH_get_timeout", "RAY_kill_child_processes_on_worker_exit",
    "RAY_process_group_cleanup_enabled", "RAY_SERVE_PROXY_PREFER_LOCAL_NODE_ROUTING",
    "MOBULA_SUBMISSION_UID", "MOBULA_SUBMISSION_ATTEMPT",
)  # fmt: skip
"""The variables that the workers of every driver get."""
_PASSED_ON = ("MOBULA_BUSY_POLL", "MOBULA_CACHE_DIR", "VIRTUAL_ENV")
"""The variables that workers also get from a driver on their node's machine."""


def _import_path() -> list[str]:
    """Returns from where the driver imports: absolute, its script's directory first."""
    path: list[str] = []
    for entry in sys.path:
        absolute = os.path.abspath(entry) if entry else os.getcwd()
        if absolute not in path:
            path.append(absolute)
    return path


def check_environment(runtime_env: Mapping[str, Any] | None) -> dict[str, Any]:
    """Returns the environment of the job, checked."""
    if not runtime_env:
        return {}
    from mobula import _runtime_env

    return _runtime_env.check_job(runtime_env)


def add_environment(
    hello: Any, environment: dict[str, Any], directory: str, relay: Relay | None = None
) -> dict[str, Any]:
    """Writes the environment of the job into its Hello and returns it as tasks inherit it."""
    under_uv = "UV_RUN_RECURSION_DEPTH" in os.environ and os.environ.get(
        "RAY_ENABLE_UV_RUN_RUNTIME_ENV", ""
    ).lower() not in ("0", "false")
    if under_uv and not hello.owns_node:
        _add_env_files(hello)
    sends_project = under_uv and not hello.owns_node and not environment.keys() & {"conda", "py_executable"}
    if not environment and not sends_project:
        return {}
    import json

    from mobula import _runtime_env
    from mobula._program import submission
    from mobula._runtime_env import copies

    given, environment = environment, _runtime_env.resolve(environment, directory)
    sent = copies.Copies(copies.store_of(directory))
    _note_copies(sent, given, environment)
    if relay is None and submission.downloads():
        from mobula._runtime_env import prepare, send

        if fetched := prepare.submitted_archives(environment, os.path.join(directory, "runtime")):
            environment[send.FETCHED] = fetched
    if sends_project:
        environment |= _uv_project(hello, sent, directory, given.get("excludes", ()))
    hello.worker_env.update(copies.publish(sent))
    if relay is not None:
        environment = relay.send_snapshots(environment)
    text = _runtime_env.encode(environment)
    hello.worker_env[_runtime_env.VARIABLE] = text
    return json.loads(text)  # type: ignore[no-any-return]


def _add_env_files(hello: Any) -> None:
    """Gives workers the variables of ``uv run --env-file``.

    They may be secrets, so they are not part of the runtime environment, which listings show.
    """
    import warnings

    from mobula._runtime_env import uv_env_file

    for name, value in uv_env_file.variables().items():
        if name in hello.worker_env:
            continue
        # A remote driver's PYTHONPATH would replace the one by which a node may find Mobula.
        if _is_ordinary(name, value) and name != "PYTHONPATH":
            hello.worker_env[name] = value
        else:
            warnings.warn(
                f"Workers do not get {name} from the env file of `uv run`. "
                "If they need it, put it into the env_vars of the runtime environment.",
                stacklevel=2,
            )


def _note_copies(sent: Copies, given: Mapping[str, Any], resolved: Mapping[str, Any]) -> None:
    """Notes which of this driver's directories each snapshot stands for."""
    from mobula._program import submission

    sources: list[Any]
    uris: list[Any]
    sources, uris = ([env.get("working_dir"), *env.get("py_modules", ())] for env in (given, resolved))
    for module, (source, uri) in enumerate(zip(sources, uris, strict=True), -1):
        if source == uri:
            continue
        name = os.path.basename(uri)
        if unpacked := submission.unpacked(source, module):
            sent.add(unpacked, name)
        else:
            sent.add(source, name if module < 0 else f"{name}/{os.path.basename(os.path.abspath(source))}")
    if downloads := submission.downloads():
        sent.add(downloads, "")


def _uv_project(hello: Any, sent: Copies, directory: str, excludes: Sequence[str]) -> dict[str, Any]:
    """Takes a snapshot of the project of ``uv run``, and returns the fields that describe it.

    There are none without a project.
    """
    from mobula._runtime_env import send, uv_project, uv_run
    from mobula._worker import import_path

    found = uv_run.describe(os.path.join(directory, "runtime"), [*send.default_excludes(), *excludes])
    if found is None:
        return {}
    root, project = found
    if root:
        sent.add(root, os.path.basename(project["uri"]))
    elif "MOBULA_REMOTE_DRIVER" in hello.worker_env:  # A cluster of version 0.3.0 would fail without a project.
        return {}
    hello.worker_env[import_path.INSTALLED] = os.pathsep.join([*import_path.installed(), *uv_project.sites()])
    return {send.UV_PROJECT: project}
