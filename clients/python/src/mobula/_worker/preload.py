"""Large packages that workers find loaded.

The driver names those that it uses, and a second fork server imports them before it serves.

It does so after the job's first result, with CPU time that nobody else wants, so that it delays nobody. A package whose
import leaves more than modules behind, fails or takes too long is left out: the process restarts itself without it,
since an import cannot be undone.

Workers do wait for the packages that `mobula._calls.slow_imports` chooses. `load_now` imports those.
"""

from __future__ import annotations

import contextlib
import os
import sys
import threading
import time
from collections.abc import Callable, Iterator
from typing import NoReturn

VARIABLE = "MOBULA_PRELOAD"
"""Names of packages, separated by commas.

In the environment of a driver it replaces those that are found; empty means none.
"""

CHOICE_VARIABLE = "MOBULA_DRIVER_PRELOAD"
"""The driver's own value of VARIABLE, if it has one, for the calls that its workers submit."""

WARM_VARIABLE = "MOBULA_WARM"
"""Modules of Mobula that every fork server imports, because each trial of Tune is a fresh worker that needs them."""
CHURN_VARIABLE = "MOBULA_CHURN"
"""Set where workers come and go.

The second fork server then does not wait for idle time: their own imports would leave none.
"""

_MODULES_MIN = 20
"""How many modules of a package are loaded when it is large. NumPy has 100, pandas 300."""
_NAMES_MAX = 16
_BYTES_MAX = 1 << 30  # limits.md: preloadBytes
"""A process that has become so large imports no more."""
_SECONDS = 10.0  # limits.md: preloadTime
"""How much CPU time one import may take, and how long it may wait for something else."""
_EXIT_SECONDS = 60.0
"""How long a thread that has finished its import may take to exit."""
_TICK = 0.1
_QUIET = {"JE_ARROW_MALLOC_CONF": "background_thread:false"}
"""What keeps packages from starting threads when they are loaded, beside OMP_NUM_THREADS, which the node sets:
PyArrow's, which pandas loads.
"""
_INSTALLED = ("site-packages", "dist-packages")
_NOT_INSTALLED = "no installed package has that import name"


def used() -> str:
    """Returns the value of VARIABLE for the workers of this driver.

    It names the large installed packages with compiled parts that it has imported.
    """
    chosen = os.environ.get(VARIABLE)
    if chosen is not None:
        return chosen
    sizes: dict[str, int] = {}
    compiled: set[str] = set()
    for name, module in list(sys.modules.items()):
        top = name.partition(".")[0]
        sizes[top] = sizes.get(top, 0) + 1
        file = getattr(module, "__file__", None)
        if isinstance(file, str) and file.endswith(".so"):
            compiled.add(top)
    compiled.discard("mobula")  # every worker has it
    large = [
        name
        for name, size in sizes.items()
        if size >= _MODULES_MIN and name in compiled and _is_installed(sys.modules.get(name))
    ]
    if "torch" in large and CHURN_VARIABLE in for_libraries():
        # the first optimizer of a process imports it, which takes as long as torch
        large.insert(large.index("torch") + 1, "torch._dynamo")
    # Ray's own, whose import each trial would repeat
    if "mobula.ray._bridge" in sys.modules and "ray.tune" in sys.modules:
        large = [*large[: _NAMES_MAX - 1], "ray.tune"]
    return ",".join(large[:_NAMES_MAX])


def for_libraries() -> dict[str, str]:
    """Returns the variables for the workers of a driver that has imported Tune, or uses Ray's own libraries."""
    if "mobula.ray._bridge" in sys.modules:  # Ray's own libraries start many actors, and each imports pandas and torch
        return {WARM_VARIABLE: "mobula.ray._bridge.finder", CHURN_VARIABLE: "1"}
    if "mobula.tune" not in sys.modules:
        return {}
    warm = {WARM_VARIABLE: ",".join(name for name in ("mobula.tune", "mobula.ray.tune") if name in sys.modules)}
    # reinforcement learning keeps its workers
    return warm if "mobula.rl" in sys.modules else {**warm, CHURN_VARIABLE: "1"}


def _is_installed(module: object) -> bool:
    file = getattr(module, "__file__", None)
    return isinstance(file, str) and any(part in _INSTALLED for part in file.split(os.sep))


def load() -> None:
    """Imports what VARIABLE names, if anything.

    It is called before this process has taken over its role, which it can hand to itself so.
    """
    names = [name for name in os.environ.pop(VARIABLE, "").split(",") if name][:_NAMES_MAX]
    if not names:
        return
    path = sys.path[:]
    home = os.path.dirname(os.__file__)
    # A random.py of the user's must be neither imported here nor taken for that of the library.
    sys.path[:] = [p for p in path if p.startswith(home) or any(part in _INSTALLED for part in p.split(os.sep))]
    with _quiet():
        for name in names:
            if _resident() < _BYTES_MAX:
                _import(name, names)
            else:
                _report(name, f"the preloaded packages already use {_BYTES_MAX >> 20} MiB")
    sys.path[:] = path


def load_now(name: str) -> str | None:
    """Imports a package for which workers wait. Returns the reason if they must not be forked from this process."""
    import importlib.util

    from mobula._worker import fork_safety

    spec = importlib.util.find_spec(name.partition(".")[0])
    if spec is None:
        return _NOT_INSTALLED
    place = spec.origin or next(iter(spec.submodule_search_locations or ()), "")
    if not any(part in _INSTALLED for part in place.split(os.sep)):
        return f"{place} is not in a directory of installed packages"
    before = fork_safety.Snapshot()
    with _quiet():
        reason = fork_safety.import_package(name)
    sys.stdout.flush()  # otherwise each worker would print what is buffered
    sys.stderr.flush()
    importlib.invalidate_caches()  # a directory of the import path may be created later
    return reason or before.harm()


@contextlib.contextmanager
def _quiet() -> Iterator[None]:
    added = {name: value for name, value in _QUIET.items() if name not in os.environ}
    os.environ.update(added)
    yield
    for name in added:
        del os.environ[name]


def _resident() -> int:
    with open("/proc/self/statm") as f:
        return int(f.read().split()[1]) * os.sysconf("SC_PAGE_SIZE")


def _import(name: str, names: list[str]) -> None:
    from mobula._worker import fork_safety

    before = fork_safety.Snapshot()
    reasons: list[str | None] = []
    if not idly(lambda: reasons.append(fork_safety.import_package(name))):
        _restart_without(name, names, f"its import takes more than {_SECONDS:.0f} s")
    if reason := reasons[0] or before.harm():
        _restart_without(name, names, reason)
    if name not in sys.modules:
        _report(name, _NOT_INSTALLED)


def idly(run: Callable[[], None]) -> bool:
    """Runs something with CPU time that nobody else wants, and reports whether it has ended in time.

    It does so in a thread, since the system has priorities for each, and lets no process that has given up its own take
    it back; children of this thread have the ordinary one.
    """

    def body() -> None:
        try:
            if not os.environ.get(CHURN_VARIABLE):
                if sys.platform == "linux":
                    os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
        except OSError:
            pass  # a sandbox that does not let it: then it competes
        run()

    thread = threading.Thread(target=body, daemon=True)
    began = time.process_time()
    asleep = 0.0
    thread.start()
    while thread.is_alive():
        thread.join(_TICK)
        asleep = asleep + _TICK if _sleeps(thread.native_id) else 0.0
        if thread.is_alive() and max(asleep, time.process_time() - began) > _SECONDS:
            return False
    # The system's thread exits after Python's. With idle priority, that takes long on a busy machine.
    deadline = time.monotonic() + _EXIT_SECONDS
    while os.path.exists(f"/proc/self/task/{thread.native_id}") and time.monotonic() < deadline:
        time.sleep(0.001)
    return True


def _sleeps(thread: int | None) -> bool:
    """Reports whether a thread waits for something else than a CPU."""
    try:
        with open(f"/proc/self/task/{thread}/stat") as f:
            return f.read().rpartition(")")[2].split()[0] == "S"
    except OSError:
        return False  # it has ended


def _report(name: str, reason: str) -> None:
    print(f"mobula: {name} was not preloaded, so workers import it themselves: {reason}", file=sys.stderr, flush=True)


def _restart_without(name: str, names: list[str], reason: str) -> NoReturn:
    _report(name, reason)
    for variable, value in _QUIET.items():
        if os.environ.get(variable) == value:
            del os.environ[variable]
    os.environ[VARIABLE] = ",".join(other for other in names if other != name)
    os.execv(sys.executable, [sys.executable, *sys.orig_argv[1:]])
