"""Runs an unmodified Ray program on Mobula.

Use ``python -m mobula.ray script.py …`` or ``python -m mobula.ray -m module …``.

The program sees what it would see under ``python``: its arguments in sys.argv, its directory (or the working directory,
with -m) first in sys.path, and a ``__main__`` of its own.
"""

from __future__ import annotations

import io
import os
import sys
from types import CodeType, ModuleType, TracebackType
from typing import NoReturn

from mobula.ray import _choice, _hook, _wheel

_USAGE = """\
usage: python -m mobula.ray [--libraries=ray] script.py [argument ...]
       python -m mobula.ray [--libraries=ray] -m module [argument ...]
       python -m mobula.ray [--libraries=ray] -c command [argument ...]
       python -m mobula.ray --restore-commands

Run a Ray program on Mobula. In this process and in its workers, "ray" and its submodules refer to Mobula.

  --libraries=ray     use the installed Ray's Tune, Train, Serve, Data and RLlib, and run them on Mobula's core
  --libraries=mobula  use Mobula's own libraries (the default, unless MOBULA_RAY_LIBRARIES is ray)
  --restore-commands  write the commands "ray" and "serve" again, after uninstalling mobula-ray or Ray has \
deleted them"""


def main(arguments: list[str]) -> None:
    """Runs the program that the arguments name."""
    if arguments == ["--restore-commands"]:
        _restore_commands()
    libraries, arguments = _take_libraries(arguments)
    if not arguments or arguments[0] in ("-h", "--help"):
        print(_USAGE, file=sys.stdout if arguments else sys.stderr)
        sys.exit(0 if arguments else 2)
    if (arguments[0].startswith("-") and arguments[0] not in ("-m", "-c")) or (
        arguments[0] in ("-m", "-c") and len(arguments) < 2
    ):
        print(f"mobula.ray: expected a script, a module or a command after {arguments[0]}\n{_USAGE}", file=sys.stderr)
        sys.exit(2)
    # In the program's subprocesses, `import ray` must import Mobula too. They find that package through PYTHONPATH.
    # The children that multiprocessing spawns find it through this process's sys.path.
    os.environ["PYTHONPATH"] = os.pathsep.join([_hook.PATH, *filter(None, [os.environ.get("PYTHONPATH")])])
    sys.path.insert(1, _hook.PATH)
    try:
        libraries = libraries or _choice.requested() or "mobula"
        if libraries == "ray":
            _wheel.installed()
        _choice.use(libraries)
    except (ImportError, ValueError) as error:
        sys.exit(f"mobula.ray: {error}")
    module = ModuleType("__main__")
    module.__builtins__ = __builtins__  # type: ignore[attr-defined]
    module.__annotations__ = {}
    # Functions of __main__ are pickled by value, and other libraries look here as well.
    code = _load(arguments, module)
    sys.modules["__main__"] = module
    _run(code, module)


def _restore_commands() -> NoReturn:
    from mobula.ray import _commands

    try:
        _commands.restore()
    except OSError as error:
        sys.exit(f"mobula.ray: {error}")
    sys.exit(0)


def _take_libraries(arguments: list[str]) -> tuple[str, list[str]]:
    """Returns the value of --libraries, which may be empty, and the other arguments."""
    if not arguments or arguments[0].partition("=")[0] != "--libraries":
        return "", arguments
    rest = [*arguments[0].split("=", 1)[1:], *arguments[1:]]
    if not rest or rest[0] not in _choice.MODES:
        print(f"mobula.ray: --libraries must be mobula or ray\n{_USAGE}", file=sys.stderr)
        sys.exit(2)
    return rest[0], rest[1:]


def _load(arguments: list[str], module: ModuleType) -> CodeType:
    """Prepares sys.argv, sys.path and module for the program, and returns its code."""
    if arguments[0] == "-m":
        return _load_module(arguments[1], arguments[2:], module)
    if arguments[0] == "-c":
        sys.argv = ["-c", *arguments[2:]]
        sys.path[0] = ""
        return compile(arguments[1], "<string>", "exec", dont_inherit=True)
    script = arguments[0]
    sys.argv = arguments
    try:
        with io.open_code(os.path.abspath(script)) as file:
            source = file.read()
    except OSError as error:
        print(f"mobula.ray: can't open file {script!r}: {error.strerror}", file=sys.stderr)
        sys.exit(2)
    # `python -m` has put the working directory there; a script gets its own.
    sys.path[0] = os.path.dirname(os.path.realpath(script))
    # sys.argv[0] is unchanged, but the file's path must stay valid in workers and after a change of directory.
    path = os.path.join(os.getcwd(), script)
    module.__file__ = path
    module.__cached__ = None  # type: ignore[attr-defined]
    return _compile(source, path)


def _compile(source: bytes, name: str) -> CodeType:
    try:
        return compile(source, name, "exec", dont_inherit=True)
    except SyntaxError as error:
        sys.excepthook(SyntaxError, error, None)
        sys.exit(1)


def _load_module(name: str, arguments: list[str], module: ModuleType) -> CodeType:
    # `python -m` and the standard profilers find a module's code in the same way, after importing its package.
    import runpy

    sys.argv = ["-m", *arguments]
    try:
        _, spec, code = runpy._get_module_details(name)  # type: ignore[attr-defined]
    except ImportError as error:
        print(f"mobula.ray: {error}", file=sys.stderr)
        sys.exit(1)
    sys.argv[0] = spec.origin
    module.__file__ = spec.origin
    module.__package__ = spec.parent
    module.__spec__ = spec
    module.__loader__ = spec.loader
    return code  # type: ignore[no-any-return]


def _run(code: CodeType, module: ModuleType) -> None:
    """Runs the program's code; its uncaught error is reported as Python does, without the frames of this module."""
    from mobula._program.failure import note_uncaught

    try:
        exec(code, module.__dict__)
    except SystemExit as error:
        note_uncaught(error)
        raise
    except BaseException as error:
        note_uncaught(error)
        _report(error)


def _report(error: BaseException) -> NoReturn:
    traceback: TracebackType | None = error.__traceback__
    while traceback is not None and traceback.tb_frame.f_code.co_filename == __file__:
        traceback = traceback.tb_next
    BaseException.with_traceback(error, traceback)
    sys.excepthook(type(error), error, traceback)
    if isinstance(error, KeyboardInterrupt):
        # Like Python, exit through the signal, so that the parent process sees it. The atexit handlers run first.
        import atexit
        import signal

        atexit._run_exitfuncs()
        sys.stdout.flush()
        signal.signal(signal.SIGINT, signal.SIG_DFL)
        os.kill(os.getpid(), signal.SIGINT)
    sys.exit(1)


if __name__ == "__main__":
    main(sys.argv[1:])
