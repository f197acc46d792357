"""Supplies Mobula to the subprocesses of a program for Ray, which may use an environment that lacks it.

They find it through PYTHONPATH. Programs read that variable and give it defaults, so ``os.environ`` does not show the
entry. It is in the C library's environment, which children inherit, and ``subprocess`` adds it to a given environment.
"""

from __future__ import annotations

import functools
import os
import subprocess
from collections.abc import Mapping
from typing import Any

from mobula._runtime_env import supply
from mobula.ray import _hook


def offer() -> None:
    """Supplies Mobula to the subprocesses that start from now on. Calling it again does nothing."""
    if supply.is_in_path(os.environ):  # The runner or a submission has set the variable before the program started.
        supply.offer()
        return
    popen: object = subprocess.Popen  # A test may have replaced it by a mock.
    if isinstance(popen, type) and not hasattr(subprocess.Popen.__init__, "_mobula_supply"):
        _Supply().install()


class _Supply:
    def __init__(self) -> None:
        self._supplied = supply.variables({})
        self._supplied[supply.VARIABLE] += os.pathsep + supply.HIDDEN

    def install(self) -> None:
        original = subprocess.Popen.__init__

        @functools.wraps(original)
        def start(*args: Any, **options: Any) -> None:
            given = options.get("env")
            if given is None:
                self._export()
            elif any(name == _hook.VARIABLE for name in given):  # Otherwise the child does not inherit the choice.
                options["env"] = {**given, **self._variables(given)}
            original(*args, **options)

        vars(start)["_mobula_supply"] = self
        subprocess.Popen.__init__ = start  # type: ignore[method-assign]
        self._export()

    def _variables(self, environment: Mapping[str, Any]) -> dict[str, str]:
        """Returns the variables to add to an environment."""
        if supply.VARIABLE in environment and supply.is_in_path(environment):
            return {}
        own = os.fsdecode(environment.get("PYTHONPATH", ""))
        return self._supplied | {"PYTHONPATH": os.pathsep.join(filter(None, [self._supplied["PYTHONPATH"], own]))}

    def _export(self) -> None:
        """Sets the variables for the children that inherit the environment."""
        for name, value in self._variables(os.environ).items():
            os.putenv(name, value)
