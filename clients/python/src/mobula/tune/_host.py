"""The actor in whose process a trial runs."""

from __future__ import annotations

import contextlib
import dataclasses
import os
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any, TextIO

from mobula._library_api.display_names import name_output
from mobula._library_api.runtime import process
from mobula.air import Checkpoint, _session
from mobula.air._metrics import Metrics
from mobula.air._replace import recover
from mobula.air._trial_label import trial_label
from mobula.tune._assignment import Assignment, next_checkpoint, plain
from mobula.tune._function import FunctionRun
from mobula.tune._trainable import Trainable
from mobula.util import remove_placement_group


class _Tee:
    """A standard stream that also writes to a file."""

    def __init__(self, stream: TextIO, file: TextIO) -> None:
        self._stream = stream
        self._file = file

    def write(self, text: str) -> int:
        if not self._file.closed:  # a handler of logging may keep this beyond the trial
            self._file.write(text)
        return self._stream.write(text)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)


class _ClassSession:
    """The session of a Trainable class, which only tells it where it runs."""

    def __init__(self, assignment: Assignment) -> None:
        self.context = assignment.context
        self.checkpoint = assignment.checkpoint

    def report(self, metrics: Metrics, checkpoint: Checkpoint | None, checkpoint_dir_name: str | None) -> None:
        raise RuntimeError("report is for functions: a Trainable class returns its metrics from step()")


class TrialHost:
    """Runs one trial; with ``reuse_actors`` one after another.

    The driver calls ``start``, then ``advance`` and ``save``, then ``finish``.
    """

    _assignment: Assignment

    def __init__(self, name: str) -> None:
        self._name = name
        self._surroundings = contextlib.ExitStack()
        self._function: FunctionRun | None = None
        self._instance: Trainable | None = None
        os.environ["TUNE_ORIG_WORKING_DIR"] = os.getcwd()
        process.created_groups = []

    def __repr__(self) -> str:
        return self._name

    def start(self, trainable: type[Trainable] | Callable[..., object], assignment: Assignment) -> None:
        """Prepares a trial, from its checkpoint if it has one."""
        name_output(trial_label(assignment.context))
        if assignment.checkpoint is not None:
            recover(assignment.location)
        assignment = self._assignment = self._move_in(assignment)
        if not isinstance(trainable, type):
            self._function = FunctionRun(trainable, assignment)
            self._surroundings.enter_context(_session.using(self._function))
            return
        self._surroundings.enter_context(_session.using(_ClassSession(assignment)))
        if self._instance is not None and not self._instance.reset(assignment.config):
            self._clean_up()
        instance = self._instance = trainable(config=assignment.config) if self._instance is None else self._instance
        if assignment.checkpoint is not None:
            instance.restore(self._surroundings.enter_context(assignment.checkpoint.as_directory()))

    def advance(self) -> tuple[list[Metrics], bool]:
        """Returns the next results, and whether the trial has come to its end after them."""
        if self._function is not None:
            return self._function.advance()
        assert self._instance is not None
        assignment = self._assignment
        result = assignment.finished(plain({**self._instance.train(), "config": None}))
        due = assignment.checkpoint_frequency and self._instance.iteration % assignment.checkpoint_frequency == 0
        if due or result.get("should_checkpoint") or (result.get("done") and assignment.checkpoint_at_end):
            result["checkpoint_dir_name"] = self.save()
        return [result], False

    def save(self) -> str:
        """Saves a Trainable class, and returns the name of the checkpoint."""
        assert self._instance is not None
        target = next_checkpoint(self._assignment.location)
        with target.writing() as directory:
            self._instance.save(directory)
        self._assignment.upload_files(at_checkpoint=True)
        return target.name

    def finish(self, reuse: bool) -> None:
        """Ends the trial. With reuse, an instance stays for the next."""
        with self._surroundings:
            if self._function is not None:
                self._function.stop()
                self._function = None
            if not reuse:
                self._clean_up()
                # The groups would stay after an orderly exit, and later trials need their resources.
                for group in process.created_groups or ():
                    remove_placement_group(group)

    def _clean_up(self) -> None:
        instance, self._instance = self._instance, None
        if instance is not None:
            instance.stop()

    def _move_in(self, assignment: Assignment) -> Assignment:
        """Sets up the working directory and the output of a trial.

        Returns the assignment with the directory that the user's code sees.
        """
        enter = self._surroundings.enter_context
        location = assignment.location
        directory = (
            location.path
            if not location.remote and location.is_dir()
            else enter(tempfile.TemporaryDirectory(prefix="trial_"))
        )
        if location.remote:
            assignment = dataclasses.replace(
                assignment, context=dataclasses.replace(assignment.context, trial_dir=directory)
            )
            self._surroundings.callback(assignment.upload_files, at_checkpoint=False)
            for name in assignment.output_files or ():
                if (location / name).is_file():  # the output of an earlier run of this trial is continued
                    Path(directory, name).write_bytes((location / name).read())
        if assignment.change_directory:
            enter(contextlib.chdir(directory))
        if assignment.output_files:
            out, err = (
                enter(open(os.path.join(directory, name), "a", buffering=1, errors="replace"))
                for name in assignment.output_files
            )
            tees: list[Any] = [_Tee(sys.stdout, out), _Tee(sys.stderr, err)]
            enter(contextlib.redirect_stdout(tees[0]))
            enter(contextlib.redirect_stderr(tees[1]))
        return assignment
