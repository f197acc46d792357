"""The errors of datasets."""


class RecomputationError(RuntimeError):
    """Rows that were computed again differ so much that the run would lose or repeat rows.

    They were computed again because a worker or a node was lost.
    """


class TooManyErroredRowsError(RuntimeError):
    """More rows have failed than ``DataContext.max_errored_rows`` allows, or an overwrite has no rows left."""


class MissingColumnError(ValueError):
    """The program names a column that the rows lack. This is never taken for a bad row."""
