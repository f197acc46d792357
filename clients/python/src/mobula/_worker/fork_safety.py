"""Imports a package into a zygote, keeps it from starting CUDA, and checks that workers can still be forked."""

from __future__ import annotations

import contextlib
import functools
import os
import pickle
import signal
import sys
import traceback
import weakref
from collections.abc import Callable, Iterator
from typing import Any, NoReturn

from mobula._worker import generators

_LAZY_PARTS = {"transformers": ("modeling_utils", "models.auto.modeling_auto", "models.auto.tokenization_auto")}
"""The slow modules that a package imports only when a model is first used."""
_STARTS_CUDA = "its import starts CUDA"


def import_package(name: str) -> str | None:
    """Imports a package, and returns the reason if this process must not fork workers afterwards.

    A missing package is no such reason.
    """
    attempts: list[str] = []
    try:
        with _without_cuda(attempts), generators.recording():
            __import__(name)
            for part in _LAZY_PARTS.get(name, ()):
                __import__(f"{name}.{part}")
    except BaseException as e:  # also SystemExit; a worker that needs the package reports the error
        if not attempts and (not isinstance(e, ModuleNotFoundError) or e.name != name):
            return f"{type(e).__name__}: {e}"
    _keep_operators_at_exit()
    return attempts[0] if attempts else None


def _keep_operators_at_exit() -> None:
    """Spares each worker the removal of torch's operators when it exits.

    That only frees memory, and costs several times as much as a fork.
    """
    remove = getattr(sys.modules.get("torch.library"), "_del_library", None)
    for finalizer in list(getattr(weakref.finalize, "_registry", ())):
        if (state := finalizer.peek()) is not None and state[1] is remove:
            finalizer.atexit = False


class Snapshot:
    """The state of the process that a fork would lose, or that all workers would share."""

    def __init__(self) -> None:
        with open("/proc/self/status") as f:
            masks = [int(line.split()[1], 16) for line in f if line.startswith(("SigBlk", "SigIgn", "SigCgt"))]
        # The C library handles a signal of its own from the first thread on. That signal is not among the valid ones.
        self._signals = {
            int(n): (signal.getsignal(n), [mask >> (n - 1) & 1 for mask in masks]) for n in signal.valid_signals()
        }
        self._threads = len(os.listdir("/proc/self/task"))
        self._files: set[tuple[str, str]] = set()
        for number in os.listdir("/proc/self/fd"):
            with contextlib.suppress(FileNotFoundError):  # the descriptor of the listing itself
                self._files.add((number, os.readlink(f"/proc/self/fd/{number}")))

    def harm(self) -> str | None:
        """Returns why the imports since the snapshot make a fork unsafe, or None."""
        if _has_started_cuda():
            return _STARTS_CUDA
        if len(os.listdir("/proc/self/task")) > self._threads:
            _in_child(int)  # OpenBLAS stops its threads before a fork, and starts them again when it needs them.
        now = Snapshot()
        if now._threads > self._threads:
            return "its import starts threads"
        if signals := [str(number) for number, state in now._signals.items() if state != self._signals[number]]:
            return f"its import changes the handling of signal {', '.join(signals)}"
        if files := sorted(path for _, path in now._files ^ self._files):
            return f"its import changes the open files: {', '.join(files)}"
        return None


@contextlib.contextmanager
def _without_cuda(attempts: list[str]) -> Iterator[None]:
    """Makes torch count GPUs in a child process, and refuse to initialize CUDA. Each refusal is added to ``attempts``.

    Many packages call ``torch.cuda.is_available()`` at import. That starts CUDA, which no forked process could then
    use. The child has the same devices as the workers, so its answer is exact.
    """

    def refuse() -> NoReturn:
        caller = [frame for frame in traceback.extract_stack() if frame.name == "<module>"][-1:]
        attempts.append(" at ".join([_STARTS_CUDA, *(f"{frame.filename}:{frame.lineno}" for frame in caller)]))
        raise RuntimeError("a zygote must not start CUDA")

    native = sys.modules.get("torch._C")
    cuda = sys.modules.get("torch.cuda")
    with contextlib.ExitStack() as restore:
        for module, name in (
            (native, "_cuda_getDeviceCount"),
            (cuda, "_raw_device_count_nvml"),
            (native, "_cuda_init"),
        ):
            if (original := getattr(module, name, None)) is not None:
                restore.callback(setattr, module, name, original)
                setattr(
                    module,
                    name,
                    refuse if name == "_cuda_init" else functools.cache(functools.partial(_in_child, original)),
                )
        yield


def _has_started_cuda() -> bool:
    """Reports whether torch has found a GPU in this process, and would therefore refuse CUDA in a forked one."""
    native: Any = sys.modules.get("torch._C")
    return (
        hasattr(native, "_cuda_isInBadFork")
        and bool(_in_child(native._cuda_isInBadFork))
        and native._cuda_getDeviceCount() > 0
    )


def _in_child(function: Callable[[], int]) -> int:
    """Calls a function in a forked process, and returns its result or raises its exception."""
    read_end, write_end = os.pipe()
    with open(read_end, "rb") as answers:
        with open(write_end, "wb", buffering=0) as out:
            if (pid := os.fork()) == 0:
                try:
                    out.write(pickle.dumps(function()))
                except Exception as e:  # torch expects an OSError on a machine without NVML
                    out.write(pickle.dumps(e))
                finally:
                    os._exit(0)
        answer = answers.read()
    with contextlib.suppress(ChildProcessError):  # the package ignores SIGCHLD
        os.waitpid(pid, 0)
    if not answer:
        raise RuntimeError(f"{function.__name__} has failed in a forked process")
    if isinstance(result := pickle.loads(answer), Exception):
        raise result
    return int(result)
