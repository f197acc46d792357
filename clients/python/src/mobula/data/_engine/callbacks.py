"""The program's callbacks for the events of a run."""

from __future__ import annotations

import os
import warnings
from collections.abc import Sequence
from typing import NoReturn

from mobula._library_api.ray_options import unsupported
from mobula.data.context import DataContext

_VARIABLE = "RAY_DATA_EXECUTION_CALLBACKS"


class Executor:
    """Identifies a run to its callbacks. It has none of the state of Ray's executor, which is internal to Ray."""

    def __init__(self, context: DataContext) -> None:
        self._data_context = context

    def __getattr__(self, name: str) -> NoReturn:
        raise unsupported(f"the attribute {name} of a dataset's executor", error=AttributeError)


class ExecutionCallback:
    """Receives the events of one run of a dataset, in the process that runs the dataset."""

    def before_execution_starts(self, executor: Executor) -> None:
        """Is called before the first task starts."""

    def on_execution_step(self, executor: Executor) -> None:
        """Is called whenever the run looks for the output of its tasks."""

    def after_execution_succeeds(self, executor: Executor) -> None:
        """Is called when the run has finished, or when the program has stopped reading its rows."""

    def after_execution_fails(self, executor: Executor, error: BaseException) -> None:
        """Is called when the run has failed."""


class Callbacks:
    """The callbacks of a run: a new instance of each class that the environment variable or the context names."""

    def __init__(self, context: DataContext) -> None:
        self._executor = Executor(context)
        self._of_variable: Sequence[ExecutionCallback] = ()
        if os.environ.get(_VARIABLE):
            from mobula.air._default_callbacks import from_variable

            self._of_variable = from_variable(_VARIABLE, ExecutionCallback)
        self._all = [*self._of_variable, *(kind() for kind in context.custom_execution_callback_classes)]

    def tell(self, event: str, *args: object) -> None:
        """Calls a method of each callback.

        If a callback from the environment variable needs Ray's executor, it is dropped with a warning. This keeps such
        programs compatible with versions that ignore the variable.
        """
        for callback in list(self._all):
            try:
                getattr(callback, event)(self._executor, *args)
            except AttributeError as error:
                if error.obj is not self._executor or callback not in self._of_variable:
                    raise
                self._all.remove(callback)
                warnings.warn(f"{type(callback).__name__} in {_VARIABLE} has no effect ({error}).", stacklevel=1)
