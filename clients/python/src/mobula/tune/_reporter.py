"""The table of trials."""

from __future__ import annotations

import importlib
import math
import sys
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from time import monotonic

from mobula._library_api.ray_options import ray_keywords, refuse_attributes
from mobula.air._metrics import Metrics, lookup, number, sign
from mobula.tune._metric_check import own_metrics
from mobula.tune._text import shown
from mobula.tune._trial import Trial

_ORDER = (Trial.RUNNING, Trial.ERROR, Trial.TERMINATED, Trial.PAUSED, Trial.PENDING)
"""Which trials are shown first where not all can be."""


def _titled(columns: Iterable[str] | Mapping[str, str]) -> dict[str, str]:
    return dict(columns) if isinstance(columns, Mapping) else {name: name for name in columns}


class ProgressReporter:
    """The base class of custom progress displays."""

    @ray_keywords(refuse_others=True)
    def setup(
        self,
        start_time: float | None = None,
        total_samples: int | None = None,
        metric: str | None = None,
        mode: str | None = None,
    ) -> None:
        """Is called before the first trial."""

    def should_report(self, trials: list[Trial], done: bool = False) -> bool:
        """Reports whether ``report`` is to be called now."""
        return done

    def report(self, trials: list[Trial], done: bool, *sys_info: object) -> None:
        """Shows the trials."""
        raise NotImplementedError(f"{type(self).__name__} must define report()")


@refuse_attributes("DEFAULT_COLUMNS VALID_SUMMARY_TYPES set_search_properties set_start_time set_total_samples")
@dataclass(kw_only=True, eq=False)
class CLIReporter(ProgressReporter):
    """Chooses what the table of trials shows.

    Attributes:
        metric_columns: names, or a dict of names and titles; by default iterations, seconds and the first infer_limit
            metrics.
        parameter_columns: names, or a dict of names and titles; by default the hyperparameters that are searched.
        total_samples: the number of trials to expect; by default it is counted.
        max_error_rows: how many kinds of failure are listed at the end.
        print_intermediate_tables: whether the table is printed every max_report_frequency seconds even without a
            terminal.
        sort_by_metric: the best trials come first.
    """

    metric_columns: Sequence[str] | Mapping[str, str] | None = None
    parameter_columns: Sequence[str] | Mapping[str, str] | None = None
    total_samples: int | None = None
    max_progress_rows: int = 20
    max_error_rows: int = 20
    max_column_length: int = 20
    max_report_frequency: float = 5
    infer_limit: int = 3
    print_intermediate_tables: bool | None = None
    metric: str | None = None
    mode: str | None = None
    sort_by_metric: bool = False
    _added: dict[str, str] = field(default_factory=dict, init=False, repr=False)
    _reported: float = field(default=-math.inf, init=False, repr=False)

    @ray_keywords(refuse_others=True)
    def setup(
        self,
        start_time: float | None = None,
        total_samples: int | None = None,
        metric: str | None = None,
        mode: str | None = None,
    ) -> None:
        """Adopts the experiment's metric and mode, unless the reporter has its own."""
        self.metric, self.mode, self._reported = self.metric or metric, self.mode or mode, -math.inf

    def add_metric_column(self, metric: str, representation: str | None = None) -> None:
        """Shows one more metric."""
        self._added[metric] = representation or metric

    def add_parameter_column(self, parameter: str, representation: str | None = None) -> None:
        """Shows one more value of the configuration."""
        self.parameter_columns = {**_titled(self.parameter_columns or ()), parameter: representation or parameter}

    def should_report(self, trials: list[Trial], done: bool = False) -> bool:
        """Reports whether it is time for a table."""
        due = done or monotonic() - self._reported >= self.max_report_frequency
        if due:
            self._reported = monotonic()
        return due

    def report(self, trials: list[Trial], done: bool, *sys_info: object) -> None:
        """Prints the table."""
        print("\n".join(self.table(trials, self.max_progress_rows)), flush=True)

    def parameters(self, trial: Trial) -> Metrics:
        """Returns the values of a trial's configuration that are shown, by their titles."""
        if not self.parameter_columns:
            return trial.evaluated_params
        return {title: lookup(trial.config, name) for name, title in _titled(self.parameter_columns).items()}

    def metrics(self, trial: Trial) -> Metrics:
        """Returns the values of a trial's last result that are shown, by their titles."""
        columns = _titled(self.metric_columns or ())
        if not columns:
            numbers = [name for name, value in own_metrics(trial.last_result).items() if isinstance(value, int | float)]
            columns = {
                **_titled(filter(None, [self.metric, *numbers[: self.infer_limit]])),
                "training_iteration": "iter",
                "time_total_s": "seconds",
            }
        values = {name: lookup(trial.last_result, name) for name in (*columns, *self._added)}
        if values.get("time_total_s"):
            values["time_total_s"] = round(values["time_total_s"], 2)
        return {title: values[name] for name, title in {**columns, **self._added}.items() if values[name] is not None}

    def table(self, trials: list[Trial], rows_max: int) -> list[str]:
        """Returns the lines of the table.

        If there are too many trials, it shows the running, the failed and the best ones.
        """
        rows = self._rows(trials, rows_max)
        widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
        hidden = len(trials) + 1 - len(rows)
        return ["  ".join(map(str.ljust, row, widths)).rstrip() for row in rows] + [f"and {hidden} more"] * (hidden > 0)

    def _rows(self, trials: list[Trial], rows_max: int) -> list[tuple[str, ...]]:
        chosen = set(sorted(trials, key=lambda trial: (_ORDER.index(trial.status), self._rank(trial)))[:rows_max])
        listed = [trial for trial in trials if trial in chosen]
        if self.sort_by_metric:
            listed.sort(key=self._rank)
        columns = [["trial", *map(shown, listed)], ["status", *(trial.status for trial in listed)]]
        for part in (self.parameters, self.metrics):
            rows = [part(trial) for trial in listed]
            for title in {title: None for row in rows for title in row}:
                columns.append(
                    [
                        shown(title, 2 * self.max_column_length),
                        *(shown(row.get(title, ""), self.max_column_length) for row in rows),
                    ]
                )
        return list(zip(*columns, strict=True))

    def _rank(self, trial: Trial) -> float:
        value = number(trial.last_result, self.metric) if self.metric and self.mode else None
        return math.inf if value is None else -sign(self.mode) * value


@refuse_attributes("display output_queue")
@dataclass(kw_only=True, eq=False)
class JupyterNotebookReporter(CLIReporter):
    """Prints the table periodically. With ``overwrite``, it replaces the cell's earlier output."""

    overwrite: bool = True

    def report(self, trials: list[Trial], done: bool, *sys_info: object) -> None:
        """Prints the table."""
        if self.overwrite and "ipykernel" in sys.modules:
            importlib.import_module("IPython.display").clear_output(wait=True)
        super().report(trials, done)
