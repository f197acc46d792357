"""Opening and ending the session of a program: which node it joins, or starts for itself."""

from __future__ import annotations

import atexit
import os
import sys
import threading
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any

from mobula._session.process import check_running, process, raise_file_limit

if TYPE_CHECKING:
    import socket
    from types import TracebackType

    from mobula._program.node import NodeProcess
    from mobula._session.session import Session

# Options of ray.init that change nothing here. Each is accepted so that programs run as they are.
_HARMLESS = frozenset({
    "allow_multiple", "cgroup_path", "configure_logging", "dashboard_host", "dashboard_port", "enable_resource_isolation", "include_dashboard",
    "job_config", "logging_format", "logging_level", "proxy_server_url", "system_reserved_cpu", "system_reserved_memory",
    "_driver_object_store_memory", "_enable_object_reconstruction", "_node_ip_address", "_node_name",
    "_plasma_directory", "_redis_password", "_redis_username", "_skip_env_hook",
})  # fmt: skip


class Context(Mapping[str, Any]):
    """What ``init`` returns: where the session is. As a context manager it ends the session."""

    def __init__(self, info: Mapping[str, Any]) -> None:
        from mobula._version import __version__

        self.address_info = dict(info)
        self.dashboard_url: str = self.address_info.get("webui_url") or ""
        self.python_version = ".".join(str(n) for n in sys.version_info[:3])
        self.mobula_version = __version__
        self.ray_version = "2.60.0"
        self.ray_commit = "mobula"

    def __getitem__(self, key: str) -> Any:
        return self.address_info[key]

    def __len__(self) -> int:
        return len(self.address_info)

    def __iter__(self) -> Iterator[str]:
        return iter(self.address_info)

    def __enter__(self) -> Context:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        shutdown()

    def disconnect(self) -> None:
        """Ends the session."""
        shutdown()

    def __repr__(self) -> str:
        return f"Context(address={self.address_info.get('address')!r}, node_id={self.address_info.get('node_id')!r})"


def init(
    address: str | None = None,
    *,
    num_cpus: float | None = None,
    num_gpus: float | None = None,
    resources: Mapping[str, float] | None = None,
    labels: Mapping[str, str] | None = None,
    object_store_memory: int | None = None,
    local_mode: bool = False,
    ignore_reinit_error: bool = False,
    log_to_driver: bool | None = None,
    namespace: str | None = None,
    runtime_env: Mapping[str, Any] | None = None,
    object_spilling_directory: str | None = None,
    _memory: int | None = None,
    _temp_dir: str | None = None,
    _system_config: Mapping[str, Any] | None = None,
    **options: Any,
) -> Context:
    """Opens this program's session: joins a node, or starts one that ends with this process.

    Args:
        address: of a running node, as ``mobula up`` prints it, or its directory. ``"local"`` starts a node of its own, ``"auto"`` only joins.
            Without it MOBULA_ADDRESS and RAY_ADDRESS are looked at, then a node that ``mobula up`` has started; else a node is started.
        num_cpus: CPUs of the node that is started; default what the machine, or the container, has.
        num_gpus: GPUs of it.
        resources: custom resources of it, name to quantity.
        labels: labels of it, by which tasks and actors may choose a node.
        object_store_memory: capacity of its object store in bytes.
        local_mode: refused, as Ray does.
        ignore_reinit_error: whether a second call returns instead of raising.
        log_to_driver: whether what workers print is printed here; default yes.
        namespace: namespace of named actors; default one of its own.
        runtime_env: environment of the workers of this program.
        object_spilling_directory: where the node that is started moves values for which its object store has no room; default a place for
            temporary files.
        _memory: memory in bytes that tasks may ask for.
        _temp_dir: the same as object_spilling_directory, which comes first.
        _system_config: settings of Ray's. ``object_spilling_config`` and ``automatic_object_spilling_enabled`` are honoured, others change
            nothing.
        options: ``_tracing_startup_hook``, "module:function" that sets OpenTelemetry up in the driver and in workers; ``_metrics_export_port``,
            at which the node that is started serves metrics to Prometheus; ``logging_config``, a `mobula.ray.LoggingConfig` for the loggers of the
            driver and of workers; and other options of Ray's, which change nothing here.

    Raises:
        RuntimeError: when a session is open, or an option is unknown.
        ConnectionError: when there is no node to join.
        ValueError: when resources are given for a node that runs already.
        StaleStubsError: when a generated package that has been imported does not fit its program or module.
    """
    process.forked = False  # it gets one
    check_running()
    unknown = [k for k in options if k not in _HARMLESS and k not in ("_tracing_startup_hook", "_metrics_export_port", "logging_config")]
    if unknown:
        raise RuntimeError(f"Unknown keyword argument(s): {', '.join(unknown)}")
    if local_mode:
        raise RuntimeError("`local_mode` is no longer supported: run the functions themselves to debug them in one process.")
    if not isinstance(_system_config or {}, dict):
        raise TypeError("The _system_config must be a dict.")
    if not os.path.isabs(_temp_dir or "/"):
        raise ValueError("temp_dir must be absolute path or None.")
    from mobula._calls.handle import check_namespace
    from mobula._program.settings import quantities, spilling

    if namespace is None:
        namespace = getattr(options.get("job_config"), "ray_namespace", None)
    check_namespace(namespace)
    with process.lock:
        if process.session is not None and not process.session.closed:
            if ignore_reinit_error:
                return Context(process.info)
            raise RuntimeError(
                "Maybe you called ray.init twice by accident? This error can be suppressed by passing in 'ignore_reinit_error=True' or by "
                "calling 'ray.shutdown()' prior to 'ray.init()'. The first call of a remote function opens the session too: init comes before it."
            )
        if process.worker is not None:
            raise RuntimeError("the session of this worker has ended")
        if process.session is not None:
            _end()
        settings = quantities(num_cpus, num_gpus, resources, object_store_memory, _memory)
        if _find(address) is None:  # else the node has its own
            settings |= spilling(object_spilling_directory or _temp_dir, _system_config or {})
        if labels:
            settings["Labels"] = {str(k): str(v) for k, v in labels.items()}
        if log_to_driver is None:
            log_to_driver = os.environ.get("RAY_LOG_TO_DRIVER", "1") != "0"
        if options.get("_metrics_export_port") is not None and _find(address) is None:  # else the node has its own
            settings["MetricsPort"] = int(options["_metrics_export_port"])
        config = getattr(options.get("job_config"), "runtime_env", None)
        hook, logging_config = options.get("_tracing_startup_hook"), options.get("logging_config")
        return _open(address, settings, log_to_driver, namespace, runtime_env or config, hook, logging_config)


def auto_init() -> None:
    """Opens the session when an API is used before ``init``."""
    if process.worker is not None:
        raise RuntimeError("the session of this worker has ended")
    init()


process.open = auto_init


def default_directory() -> str:
    """Returns the directory of a node that ``mobula up`` started without naming one."""
    runtime = os.environ.get("XDG_RUNTIME_DIR")
    if runtime:
        return os.path.join(runtime, "mobula")
    return os.path.join(os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache"), "mobula")


def _find(address: str | None) -> str | None:
    """Returns the directory of the node to join, None when one is to be started. Raises ConnectionError when there is none to join."""
    if address in (None, "auto"):
        address = os.environ.get("MOBULA_ADDRESS") or os.environ.get("RAY_ADDRESS") or address
    if address == "local":
        return None
    if address in (None, "auto"):
        directory = default_directory()
        if _answers(directory):
            return directory
        if address == "auto":
            raise ConnectionError(
                "Could not find any running Mobula node. Start one with `mobula up`, or name it: init(address=…) or MOBULA_ADDRESS."
            )
        return None
    assert address is not None
    path = address.removeprefix("unix:")
    if os.path.isdir(path):
        return path
    if os.path.exists(path):
        return os.path.dirname(path)
    raise _no_node(address)


def _no_node(address: str) -> ConnectionError:
    return ConnectionError(
        f"no Mobula node runs at {address}: start one with `mobula up`, or name another, by the address that it prints or its directory,"
        " in init(address=…) or MOBULA_ADDRESS"
    )


def _answers(directory: str) -> bool:
    import socket

    path = os.path.join(directory, "node.sock")
    if not os.path.exists(path):
        return False
    with socket.socket(socket.AF_UNIX) as probe:
        try:
            probe.connect(path)
        except OSError:
            return False
    return True


def _open(
    address: str | None,
    settings: dict[str, object],
    logs: bool,
    namespace: str | None,
    runtime_env: Mapping[str, Any] | None,
    tracing_hook: str | None,
    logging_config: Any,
) -> Context:
    from mobula._program.hello import add_environment, check_environment, make_hello
    from mobula._program.logs import Printer
    from mobula._session.parts import Refused, SessionLost
    from mobula._session.session import Session

    raise_file_limit()
    environment = check_environment(runtime_env)
    directory = _find(address)
    hello = make_hello(namespace, logs, whole_environment=directory is None)
    if tracing_hook:
        from mobula._calls import tracing

        tracing.call_hook(tracing_hook)
        hello.worker_env["MOBULA_TRACING_HOOK"] = tracing_hook
    if logging_config is not None:
        from mobula._program import records

        c = logging_config
        hello.worker_env[records.VARIABLE] = records.configure(c.encoding, c.log_level, c.additional_log_standard_attrs)
    if directory is not None and settings:
        raise ValueError("When connecting to an existing cluster, num_cpus, num_gpus, resources and object_store_memory must not be provided.")
    printer = Printer()
    connection, node = _start(settings) if directory is None else (_join(directory, hello), None)
    try:
        hello.owns_node = node is not None
        environment = add_environment(hello, environment, node.directory if node is not None else directory or "")
        quiet = "1" in (os.environ.get("MOBULA_IGNORE_UNHANDLED_ERRORS"), os.environ.get("RAY_IGNORE_UNHANDLED_ERRORS"))
        s = Session(connection, hello, notice=printer.notice, unhandled=None if quiet else printer.unhandled)
    except BaseException as e:  # Ctrl-C too: nothing that has begun may stay behind
        connection.close()
        if node is not None:
            node.stop()
        if isinstance(e, (Refused, SessionLost)):
            raise ConnectionError(f"the node refused the session: {e}") from e
        raise
    process.session, process.node, process.printer = s, node, printer
    try:
        _after_open(s, directory, environment)
    except BaseException:
        _end()
        raise
    return Context(process.info)


def _join(directory: str, hello: Any) -> socket.socket:
    """Connects to a node that runs."""
    from mobula._program.node import read_token
    from mobula._session.opening import connect

    try:
        hello.secret = read_token(directory)
        return connect(os.path.join(directory, "node.sock"))
    except OSError as e:
        if isinstance(e, (FileNotFoundError, ConnectionRefusedError)):
            raise _no_node(directory) from None
        raise ConnectionError(f"cannot use the Mobula node at {directory}: {e}") from e


def _start(settings: dict[str, object]) -> tuple[socket.socket, NodeProcess]:
    """Starts a node that ends with this process."""
    from mobula._program.node import StartError, find_binary, start_node
    from mobula._version import __version__

    try:
        return start_node(find_binary(), {**settings, "Build": f"mobula {__version__} (Python)"})
    except StartError as e:
        raise RuntimeError(str(e)) from e


def _after_open(s: Session, directory: str | None, environment: dict[str, Any]) -> None:
    """Makes known what a new session is, and sees to its end."""
    from mobula._program import cluster

    if "opentelemetry.trace" in sys.modules or any(name.startswith("OTEL_") for name in os.environ):
        from mobula._calls import tracing

        process.tracer = tracing.open_tracer("driver")
        if process.tracer is not None:
            process.tracer.set_process(s.node_id, s.job_id)
    process.info = {
        "address": directory or s.address,
        "gcs_address": directory or s.address,
        "node_ip_address": cluster.own_address(),
        "node_id": s.node_id.hex(),
        "namespace": s.namespace,
        "session_dir": directory or os.path.dirname(s.address.removeprefix("unix:")),
        "webui_url": "",
        "runtime_env": environment,
    }
    if "mobula.util.metrics" in sys.modules:
        sys.modules["mobula.util.metrics"]._announce()
    if "ipykernel" in sys.modules:
        from mobula._values import typed_lines

        typed_lines.wake_kernel_on_signals()
    for hook in process.on_open:
        hook()


def _exit_shutdown() -> None:
    """Ends a driver's session before the interpreter ends, and after all that the program registered since it imported this package."""
    if process.session is None or process.worker is not None:
        return
    try:
        shutdown()
    except KeyboardInterrupt:  # a second Ctrl-C: the node ends with this process's socket
        pass


atexit.register(_exit_shutdown)


def shutdown(*, wait_for_processes: bool = True, _exiting_interpreter: bool = False) -> None:
    """Ends the session, and the node if ``init`` started it: its actors and workers end. Does nothing without a session.

    An exception that interrupts it, as Ctrl-C does, leaves at once; what was begun comes to its end all the same.
    """
    if process.worker is not None or process.session is None:
        return
    ending = threading.Thread(target=_end, name="mobula-shutdown")  # which no signal reaches
    try:
        ending.start()
    except RuntimeError as e:
        if "new thread" not in str(e):  # a signal handler's
            raise
        _end()  # the interpreter is ending
        return
    ending.join()


def _end() -> None:
    """Ends the session of this process."""
    with process.lock:
        s, node, printer = process.session, process.node, process.printer
        tracer, process.tracer = process.tracer, None
        process.session, process.node, process.printer, process.info = None, None, None, {}
        process.kept = {}
        if tracer is not None:
            tracer.close()
        if s is None:
            return
        try:
            s.close()
        finally:
            if node is not None:
                node.stop()
            if printer is not None:
                printer.close()


def is_initialized() -> bool:
    """Reports whether this process has a session."""
    return process.session is not None and not process.session.closed
