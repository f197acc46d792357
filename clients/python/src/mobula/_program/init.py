"""Opens and closes the session of a program, and chooses the node that it joins or starts."""

from __future__ import annotations

import atexit
import os
import sys
import threading
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from mobula._program import ctrl_c, exit_status
from mobula._program.connection_state import watchers
from mobula._program.failure import current_failure
from mobula._session.process import check_running, process, raise_file_limit

if TYPE_CHECKING:
    from types import TracebackType

    from mobula._program.dial import Opened
    from mobula._program.go_setup import GoSetup

_LAST_OUTPUT_SECONDS = 15.0
"""How long shutdown waits for the node to send the last lines of workers, and then for them to be printed.

It allows for an overloaded machine.
"""


class Context(Mapping[str, Any]):
    """The result of ``init``, with the addresses of the session.

    As a context manager, it closes the session on exit.
    """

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

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        shutdown()

    def disconnect(self) -> None:
        """Closes the session."""
        shutdown()

    def __repr__(self) -> str:
        return f"Context(address={self.address_info.get('address')!r}, node_id={self.address_info.get('node_id')!r})"


@ctrl_c.raise_if_discarded
def init(
    address: str | Sequence[str] | None = None,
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
    priority: int | None = None,
    reconnect: bool | None = None,
    runtime_env: Mapping[str, Any] | None = None,
    object_spilling_directory: str | None = None,
    include_dashboard: bool | None = None,
    dashboard_host: str | None = None,
    dashboard_port: int | None = None,
    history_dir: str | os.PathLike[str] | None = None,
    go_setup: GoSetup | list[GoSetup] | tuple[GoSetup, ...] | None = None,
    enable_resource_isolation: bool = False,
    cgroup_path: str | None = None,
    system_reserved_cpu: float | None = None,
    system_reserved_memory: int | None = None,
    _memory: int | None = None,
    _temp_dir: str | None = None,
    _system_config: Mapping[str, Any] | None = None,
    **options: Any,
) -> Context:
    """Opens this program's session. It joins a running node, or starts a node that stops with this process.

    The call is optional. Without it, the program's first use of Mobula connects with the default options.

    Args:
        address: the address of a running node, as ``mobula up`` prints it, or its directory. The ``"host:port"`` of a
            cluster's head joins this machine's node of that cluster. ``"auto"`` joins the node of the only cluster on
            this machine, or else the node that another program's ``init`` has started. ``"local"`` starts a new node.
            The default is MOBULA_ADDRESS, then RAY_ADDRESS, then a node that ``ray start``, or ``mobula up`` without
            ``--dir``, has started, and otherwise a new node.
            ``"mobula://host"``, ``"mobulas://host"`` (TLS) and ``"ray://host:10001"`` connect to a cluster from a
            machine that is not a node. Several nodes of one cluster are given as a list or with commas. The program
            uses the first one that answers.
        num_cpus: the CPUs of a new node. The default is the number that the machine or the container has.
        num_gpus: the GPUs of a new node. The default is the number that the node detects. A fraction is rounded down,
            with a warning.
        resources: the custom resources of a new node, as quantities by name.
        labels: the labels of a new node, by which tasks and actors can select it.
        object_store_memory: the capacity of a new node's object store, in bytes. The default is 30 % of the memory.
        local_mode: rejected, as in Ray.
        ignore_reinit_error: whether a second call returns instead of raising. The default is False.
        log_to_driver: whether this process prints worker output. The default is True.
        namespace: the namespace of named actors. The default is a new namespace.
        priority: the job's priority, from -9 to 9. The waiting work of a job with a higher priority starts first. The
            default is MOBULA_PRIORITY, or else 0.
        reconnect: whether a program that has joined a running node opens a new session after it has lost that node. By
            default it does, unless MOBULA_RECONNECT is 0. With True or with several addresses, a remote driver waits
            only seconds for an unreachable node.
        runtime_env: the runtime environment of this program's workers, which has their variables, files and packages.
            An example is ``{"working_dir": ".", "env_vars": {"STAGE": "test"}}``.
        object_spilling_directory: where a new node spills objects when its object store is full. The default is a
            directory for temporary files.
        include_dashboard: whether a new node serves the dashboard. ``init`` then prints a link that logs a browser in.
            By default, the node serves it only in a notebook, or if dashboard_host or dashboard_port is given. A
            running node keeps its own dashboard.
        dashboard_host: the address on which a new node serves the dashboard. The default is 127.0.0.1.
        dashboard_port: the dashboard's port. The default is 8265. If the port is taken or 0, the node uses a free port.
        history_dir: a directory in which a new node keeps a record of this job, for
            ``mobula dashboard DIR`` and ``mobula report``.
        go_setup: the configurations of Go's set-up functions, from generated functions such as ``with_setup``.
        enable_resource_isolation: whether a new node gives each worker its share of contended CPUs, and reserves CPUs
            and memory for itself. The default is False. The next three options need it.
        cgroup_path: the directory of a control group of version 2, in which the node creates its groups. The default
            is the node's own group.
        system_reserved_cpu: the CPUs that are reserved for the node. The default is 5 % of the CPUs, from 1 to 3.
        system_reserved_memory: the bytes that are reserved for the node. The default is 10 % of the memory, from
            500 MiB to 10 GiB.
        _memory: the memory in bytes that tasks may request.
        _temp_dir: the same as object_spilling_directory, which takes precedence.
        _system_config: Ray's settings. ``object_spilling_config`` and ``automatic_object_spilling_enabled`` are
            applied, and the other settings have no effect.
        options: ``_tracing_startup_hook`` is a "module:function" that sets up OpenTelemetry in the driver and in
            workers. ``_metrics_export_port`` is the port at which a new node serves Prometheus metrics.
            ``logging_config`` is a `mobula.ray.LoggingConfig` for the driver and the workers. ``_node_name`` names a
            new node. ``_skip_env_hook`` skips RAY_RUNTIME_ENV_HOOK. Ray's other options have no effect.

    Returns:
        The addresses of the node. As a context manager, the result calls `shutdown` on exit.

    Raises:
        RuntimeError: a session is already open, or an option is unknown.
        ConnectionError: there is no node to join, or a remote cluster refuses the token or this version of Python.
        ValueError: resources, isolation or history_dir are given for a node that is already running, or any setting
            of a node is given for a remote cluster.
        StaleStubsError: an imported generated package does not match its program or module.

    Examples:
        Start a node with four CPUs, whatever else runs on this machine:

        >>> import mobula
        >>> context = mobula.init("local", num_cpus=4, namespace="shop")
        >>> mobula.cluster_resources()["CPU"]
        4.0
        >>> mobula.shutdown()

        In a ``with`` statement, the program disconnects at the end of the block:

        >>> with mobula.init(runtime_env={"env_vars": {"STAGE": "test"}}):
        ...     mobula.is_initialized()
        True
        >>> mobula.is_initialized()
        False
    """
    process.forked = False  # a forked child may open its own session
    check_running()
    from mobula._program import ray_options, ray_variables

    ray_options.check(options)
    if local_mode:
        raise RuntimeError(
            "`local_mode` is no longer supported: run the functions themselves to debug them in one process."
        )
    if not isinstance(_system_config or {}, dict):
        raise TypeError("The _system_config must be a dict.")
    if not isinstance(reconnect, bool | None):
        raise TypeError(f"reconnect must be True, False or None, not {reconnect!r}")
    if not os.path.isabs(_temp_dir or "/"):
        raise ValueError("temp_dir must be absolute path or None.")
    from mobula._calls.handle import check_namespace
    from mobula._program import dashboard, isolation, remote, submission
    from mobula._program.dial import find_node, split_addresses
    from mobula._program.settings import quantities, spilling

    if namespace is None:
        namespace = getattr(options.get("job_config"), "ray_namespace", None)
    check_namespace(namespace)
    worker_env: dict[str, str] = {}
    if go_setup is not None:
        from mobula._program.go_setup import variables

        worker_env = variables(go_setup)
    with process.lock:
        if process.session is not None and not process.session.closed:
            if ignore_reinit_error or process.allows_reinit:
                return Context(process.info)
            # After a loss, a program may call init again.
            if process.reconnector is None or not process.reconnector.has_recovered:
                raise RuntimeError(
                    "Maybe you called ray.init twice by accident? This error can be suppressed by passing in "
                    "'ignore_reinit_error=True' or by "
                    "calling 'ray.shutdown()' prior to 'ray.init()'. "
                    "The first call of a remote function also opens the session, "
                    "so call init before it."
                )
        if process.worker is not None:
            raise RuntimeError("the session of this worker has ended")
        if process.session is not None:
            _end()
        settings = quantities(num_cpus, num_gpus, resources, object_store_memory, _memory)
        isolated = isolation.node_settings(
            enable_resource_isolation, cgroup_path, system_reserved_cpu, system_reserved_memory
        )
        addresses = split_addresses(address)
        address = addresses[0] if addresses else None
        if address is not None and remote.is_remote(address):
            of_node = {
                "num_cpus": num_cpus,
                "num_gpus": num_gpus,
                "resources": resources,
                "labels": labels,
                "object_store_memory": object_store_memory,
                "object_spilling_directory": object_spilling_directory,
                "dashboard_host": dashboard_host,
                "dashboard_port": dashboard_port,
                "history_dir": history_dir,
                "enable_resource_isolation": bool(isolated),
                "_memory": _memory,
                "_temp_dir": _temp_dir,
                "_system_config": _system_config,
            }
            remote.refuse_node_options(address, of_node | options)
        directory = address if remote.is_remote(address) or len(addresses) > 1 else find_node(address)
        ray_variables.warn_about_ignored(directory if remote.is_remote(directory) else None)
        ray_variables.check_memory_retries(starts_node=directory is None)
        wants_dashboard = dashboard.is_wanted(include_dashboard, dashboard_host, dashboard_port)
        summarize = _wants_summary()
        if directory is not None and history_dir is not None:
            raise ValueError(
                "history_dir is for a node that init starts. Start the running node with `mobula up --history-dir`."
            )
        if directory is not None and isolated:
            raise ValueError(
                "enable_resource_isolation is for a node that init starts. "
                "Start the running node with `mobula up --enable-resource-isolation`."
            )
        if directory is None:  # a running node has its own settings
            settings |= isolated
            # Such a dashboard leaves the usual port to clusters.
            unasked = summarize and include_dashboard is None and not wants_dashboard
            settings |= dashboard.node_settings(
                wants_dashboard or unasked, dashboard_host, 0 if unasked else dashboard_port, history_dir
            )
            settings |= spilling(object_spilling_directory or _temp_dir, _system_config or {})
        if options.get("_node_name") and directory is None:  # a running node has its own name
            from mobula._program.cluster import NODE_NAME

            labels = {**(labels or {}), NODE_NAME: options["_node_name"]}
        if labels:
            settings["Labels"] = {str(k): str(v) for k, v in labels.items()}
        if log_to_driver is None:
            log_to_driver = os.environ.get("RAY_LOG_TO_DRIVER", "1") != "0"
        if options.get("_metrics_export_port") is not None and directory is None:  # a running node has its own port
            settings["MetricsPort"] = int(options["_metrics_export_port"])
        if directory is None:
            settings = ray_variables.override_node(settings)
        namespace, runtime_env = ray_variables.client_defaults(
            directory, namespace, runtime_env or getattr(options.get("job_config"), "runtime_env", None)
        )
        runtime_env = submission.merge_environment(runtime_env)
        if not options.get("_skip_env_hook"):
            runtime_env = ray_variables.complete_environment(runtime_env)
        hook = options.get("_tracing_startup_hook")
        logging_config = options.get("logging_config") or getattr(options.get("job_config"), "py_logging_config", None)
        context = _open(
            directory,
            settings,
            log_to_driver,
            namespace,
            runtime_env,
            hook,
            logging_config or ray_variables.logging_config(),
            priority,
            addresses,
            reconnect,
            worker_env,
        )
        if wants_dashboard and remote.is_remote(address):
            dashboard.announce_remote(context.dashboard_url)
        elif wants_dashboard:
            dashboard.announce(context["session_dir"], owned=directory is None)
        if summarize:
            from mobula._program import notebook_summary

            notebook_summary.show(context.dashboard_url, context["session_dir"], owned=directory is None)
        return context


def _wants_summary() -> bool:
    if "IPython" not in sys.modules:
        return False
    from mobula._notebook import in_notebook

    return in_notebook()


def auto_init() -> None:
    """Opens the session when an API is used before ``init``."""
    if process.worker is not None:
        raise RuntimeError("the session of this worker has ended")
    reconnect = sys.modules.get("mobula._program.reconnect")
    if reconnect is not None and isinstance(threading.current_thread(), reconnect.HookThread):
        raise RuntimeError("the program has shut down")
    if os.environ.get("RAY_ENABLE_AUTO_CONNECT") == "0":
        from mobula.exceptions import RaySystemError

        raise RaySystemError("Ray has not been started yet. Call init() first, because RAY_ENABLE_AUTO_CONNECT is 0.")
    init()


process.open = auto_init


def _open(
    directory: str | None,
    settings: dict[str, object],
    logs: bool,
    namespace: str | None,
    runtime_env: Mapping[str, Any] | None,
    tracing_hook: str | None,
    logging_config: Any,
    priority: int | None,
    addresses: list[str],
    reconnect: bool | None,
    worker_env: Mapping[str, str],
) -> Context:
    """Opens the session. ``directory`` is that of a running node, a remote address, or None for a new node.

    ``addresses`` are those that the program has given. If there are several, ``directory`` is the first one.
    """
    from mobula._calls.job_options import job_priority, job_speculative_attempts
    from mobula._calls.numbers import check_node_applies
    from mobula._program import lookup, ray_variables, remote, submission
    from mobula._program.dial import Dialer
    from mobula._program.hello import check_environment, make_hello, make_remote_hello
    from mobula._program.logs import Printer

    raise_file_limit()
    environment = check_environment(runtime_env)
    ray_variables.warn_about_env_vars((runtime_env or {}).get("env_vars") or {})
    gateway = directory if remote.is_remote(directory) else None
    hello = (
        make_remote_hello(namespace, logs)
        if gateway
        else make_hello(namespace, logs, whole_environment=directory is None)
    )
    hello.priority = job_priority(priority)
    hello.speculative_attempts = job_speculative_attempts()
    hello.worker_env.update(worker_env)
    if gateway:
        hello.worker_env["MOBULA_REMOTE_DRIVER"] = "1"
    if tracing_hook:
        from mobula._calls import tracing

        tracing.call_hook(tracing_hook)
        hello.worker_env["MOBULA_TRACING_HOOK"] = tracing_hook
    if logging_config is not None:
        from mobula._program.logging_config import VARIABLE, configure

        c = logging_config
        hello.worker_env[VARIABLE] = configure(c.encoding, c.log_level, c.additional_log_standard_attrs)
    if directory is not None and settings:
        raise ValueError(
            "When connecting to an existing cluster, num_cpus, num_gpus, "
            "resources and object_store_memory must not be provided. "
            'Remove them, or start a separate node with address="local".'
        )
    printer = Printer()
    handlers = {"notice": printer.notice, "unhandled": printer.error_handler()}
    wanted = os.environ.get("MOBULA_RECONNECT") != "0" if reconnect is None else reconnect
    hello.reconnects = wanted and directory is not None and not submission.is_submitted()
    hello.may_move = hello.reconnects and len(addresses) > 1
    # A node may return with another directory, so "host:port" is looked up each time. "auto" is not, because it may
    # lead to another cluster.
    if len(addresses) < 2 and (
        gateway or not addresses or addresses[0] == "auto" or not lookup.needs_lookup(addresses[0])
    ):
        addresses = [directory] if directory else []
    dialer = Dialer(
        addresses, hello, environment, handlers, failover=hello.reconnects and (hello.may_move or reconnect is True)
    )
    opened = dialer.start(settings) if directory is None else dialer.open_first()
    process.session = opened.session
    process.node = opened.helper
    process.printer = printer
    try:
        check_node_applies("priority", hello.priority)
        check_node_applies("speculative_attempts", hello.speculative_attempts)
        if opened.helper is None:
            submission.report_job(opened.session.job_id)
        _after_open(opened)
        if opened.environment and directory is not None:
            from mobula._program import archives

            archives.pin(opened.session)
        if hello.reconnects:
            from mobula._program.reconnect import Reconnector

            process.reconnector = Reconnector(dialer, opened, _install)
            process.reconnector.start()
    except BaseException:
        _end()
        raise
    return Context(process.info)


def _after_open(opened: Opened) -> None:
    """Sets up the process for its first session, and runs the hooks that wait for a session."""
    exit_status.watch_main_module()
    if "opentelemetry.trace" in sys.modules or any(name.startswith("OTEL_") for name in os.environ):
        from mobula._calls import tracing

        process.tracer = tracing.open_tracer("driver")
    _install(opened)
    if "ipykernel" in sys.modules:
        from mobula._values import interactive_source

        interactive_source.wake_kernel_on_signals()
    for hook in process.on_open:
        hook()


def _install(opened: Opened) -> None:
    """Makes a session that of this process. Needs the process's lock."""
    from mobula._program import cluster, dashboard
    from mobula._session.address import cluster_address

    s = opened.session
    if process.tracer is not None:
        process.tracer.set_process(s.node_id, s.job_id)
    session_dir = opened.directory or os.path.dirname(s.address.removeprefix("unix:"))
    address = cluster_address(opened.directory or s.gateway or s.address)
    process.node = opened.helper
    info = {
        "address": address,
        "gcs_address": address,
        "node_ip_address": process.info.get("node_ip_address"),
        "node_id": s.node_id.hex(),
        "namespace": s.namespace,
        "session_dir": session_dir,
        "webui_url": process.info.get("webui_url"),
        "runtime_env": opened.environment,
    }
    # in this order, because a call of the new session reads the runtime environment
    process.info = info
    process.session = s
    info["node_ip_address"] = cluster.own_address()
    info["webui_url"] = (
        dashboard.remote_address(s.gateway, getattr(opened.helper, "url", ""))
        if s.gateway
        else dashboard.address(session_dir)
    )
    if "mobula.util.metrics" in sys.modules:
        sys.modules["mobula.util.metrics"]._announce()
    s.on_change = watchers.update
    watchers.update()


def _exit_shutdown() -> None:
    """Closes a driver's session at interpreter exit.

    That happens after the exit handlers that the program registered since it imported this package.
    """
    if process.session is None or process.worker is not None:
        return
    process.session.payloads.exiting = process.node is not None
    try:
        shutdown()
    except KeyboardInterrupt:  # a second Ctrl-C; the node stops when this process's socket closes
        pass


atexit.register(_exit_shutdown)
exit_status.watch_sys_exit()  # `sys.exit(main())` looks the function up before main calls init


def shutdown(*, wait_for_processes: bool = True, _exiting_interpreter: bool = False) -> None:
    """Closes the session.

    If ``init`` started the node, also stops the node with its actors and workers. Does nothing without a session.

    If an exception such as Ctrl-C interrupts this function, it propagates immediately, and the shutdown still completes
    in the background. If this function is called while an exception is being handled, as in a ``finally`` block, the
    job is listed as failed.

    Args:
        wait_for_processes: has no effect. The function always waits for a node that it stops.
        _exiting_interpreter: has no effect.

    Examples:
        A program shuts down by itself when it exits. Call this function to connect again with other options:

        >>> import mobula
        >>> context = mobula.init("local", num_cpus=1)
        >>> mobula.shutdown()
        >>> context = mobula.init("local", num_cpus=2)
        >>> mobula.cluster_resources()["CPU"]
        2.0
        >>> mobula.shutdown()
    """
    if process.worker is not None or process.session is None:
        return
    failure = current_failure()
    # signal handlers do not run on this thread
    ending = threading.Thread(target=_end, args=(failure,), name="mobula-shutdown")
    try:
        ending.start()
    except RuntimeError as e:
        if "new thread" not in str(e):  # a signal handler raised it
            raise
        _end(failure)  # the interpreter is shutting down
        return
    ending.join()


def _end(failure: str | None = "") -> None:
    """Closes the session of this process.

    If ``failure`` is not empty, the job fails with that text. If it is None, the job may have failed.
    """
    with process.lock:
        s = process.session
        node = process.node
        printer = process.printer
        tracer, process.tracer = process.tracer, None
        process.session = None
        process.node = None
        process.printer = None
        process.info = {}
        process.kept = {}
        reconnector, process.reconnector = process.reconnector, None
        if reconnector is not None:
            reconnector.stop()
        watchers.update()
        if tracer is not None:
            tracer.close()
        if s is None:
            return
        try:
            s.close(timeout=_LAST_OUTPUT_SECONDS, failure=failure or "", exit_status_unknown=failure is None)
        finally:
            if node is not None:
                node.stop()
            if printer is not None:
                printer.close(_LAST_OUTPUT_SECONDS)


def is_initialized() -> bool:
    """Reports whether this process has an open session. It has none while it reconnects."""
    return process.session is not None and not process.session.closed
