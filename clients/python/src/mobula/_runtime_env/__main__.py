"""The first process of an environment: it prepares the environment, and becomes its zygote."""

from __future__ import annotations

import contextlib
import os
import sys
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, NoReturn

from mobula._runtime_env import supply
from mobula._runtime_env.fields import FIELDS
from mobula._runtime_env.prepare import VERSION, SetupError, installer_variables, prepare
from mobula._runtime_env.send import FETCHED, HOOK, UV_PROJECT, received
from mobula._runtime_env.worker import PATH, USES

if TYPE_CHECKING:
    from mobula._session.takeover import Role

_ONLY = "MOBULA_RUNTIME_ENV_ONLY"


def _refuse(reason: str) -> NoReturn:
    from mobula._session import takeover

    try:
        role = takeover.take()
    except takeover.TakeoverError as e:
        takeover.fail(e)
    if role is not None:
        with contextlib.suppress(OSError):
            role.refuse(reason)
    takeover.fail(SetupError(reason))


def _report(role: Role | None) -> NoReturn:
    if role is not None:
        role.ready()
    os._exit(0)


def _enter_project(env: Mapping[str, Any], options: Sequence[str]) -> None:
    """Runs this module again in the environment of the driver's uv project.

    It does nothing if this process is in the driver's own environment.
    """
    from mobula._runtime_env import copies, uv_project, venv

    project = env[UV_PROJECT]
    if uv_project.is_active(project):
        if not env.get("working_dir"):  # This node shares the project's directory with the driver.
            os.environ.pop(copies.AWAY, None)
        return
    version = os.environ.get(VERSION, "")
    try:
        python = uv_project.ensure(project, version, installer_variables())
    except venv.InstallError as e:
        if not project["uri"] and uv_project.is_own_version(version):  # The tasks may not need those packages.
            print(f"Workers use the node's packages, because those of `uv run` are not available: {e}", file=sys.stderr)
            return
        raise SetupError(
            "the driver's uv project could not be installed (RAY_ENABLE_UV_RUN_RUNTIME_ENV=0 uses the node's "
            f"packages): {e}"
        ) from e
    _withdraw_supply()
    os.environ.update({**python.variables, USES: os.pathsep.join(python.uses)})
    if project["uri"] and not env.get("working_dir") and not uv_project.on_drivers_node():
        os.chdir(uv_project.start_directory(project))
        if "MOBULA_DRIVER_PATH" not in os.environ:  # A remote driver sends no import path.
            os.environ[PATH] = os.getcwd()
    os.execv(python.path, [python.path, *options, "-m", "mobula._runtime_env"])


def _withdraw_supply() -> None:
    """Undoes `supply` for an interpreter that `foreign` has equipped."""
    left = supply.withdraw(os.environ)
    os.environ.clear()
    os.environ.update(left)


def _offer_to(command: Sequence[str]) -> None:
    """Gives the interpreter of py_executable what it may lack."""
    supply.offer()
    if os.path.basename(command[0]) in ("uv", "pixi") and "run" in command and _has_project():
        os.environ.pop("VIRTUAL_ENV", None)  # uv would warn that it is not the project's.
    else:
        os.environ.pop("MOBULA_DRIVER_INSTALLED", None)  # The interpreter also sees the driver's packages.


def _has_project() -> bool:
    """Reports whether the working directory has a project, whose locked packages those of the driver must not hide."""
    return any(os.path.exists(name) for name in ("uv.lock", "pixi.lock", "pixi.toml", "pyproject.toml"))


def _apply_plugins(env: Mapping[str, Any], command: list[str], variables: dict[str, str]) -> list[str]:
    """Adds the plugins' variables to ``variables``, and returns the command of the interpreter."""
    import shlex

    from mobula._runtime_env import plugins

    context = plugins.apply(env, shlex.join(command))
    given = env.get("env_vars") or {}  # The node has set these already, and has replaced the ${NAME} in them.
    variables |= {name: os.path.expandvars(text) for name, text in context.env_vars.items() if given.get(name) != text}
    for name in given.keys() - context.env_vars.keys():
        os.environ.pop(name, None)
    return ["bash", "-c", " ".join([*context.command_prefix, "exec", context.py_executable, '"$@"']), "bash"]


def main() -> NoReturn:
    """Prepares the environment of this process and becomes its zygote; or only the former."""
    from mobula._session import takeover

    options = sys.orig_argv[1 : sys.orig_argv.index("-m")] if "-m" in sys.orig_argv else ["-P"]
    command: list[str] = []
    try:
        env = received()
        if UV_PROJECT in env and USES not in os.environ and not env.get("conda"):
            _enter_project(env, options)
        command, directory, path, uses, variables = prepare(env)
        launcher = command
        if os.environ.get("RAY_RUNTIME_ENV_PLUGINS") and env.keys() - FIELDS - {FETCHED, HOOK, UV_PROJECT}:
            launcher = _apply_plugins(env, command, variables)
        if os.environ.get(_ONLY):
            _report(takeover.take())
        for name, entries in ((PATH, path), (USES, uses)):
            os.environ[name] = os.pathsep.join([*entries, os.environ.get(name, "")])
        if directory:
            os.chdir(directory)
        if env.get("conda"):
            os.environ.pop("VIRTUAL_ENV", None)
            _withdraw_supply()
        os.environ.update(variables)
        if env.get("py_executable"):
            _offer_to(command)
            if any(os.path.basename(word) == "pixi" for word in command):
                options = [*options, supply.RESTORE_PATH]
        os.execvpe(launcher[0], [*launcher, *options, "-m", "mobula._zygote"], os.environ)
    except (SetupError, OSError, takeover.TakeoverError) as e:
        _refuse(f"{command[0]}: {e}" if isinstance(e, OSError) and command else str(e))
    except Exception as e:  # of a library that fetches or unpacks: whatever it says is why the environment cannot be
        _refuse(f"{type(e).__name__}: {e}")


if __name__ == "__main__":
    main()
