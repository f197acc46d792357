"""The errors of datasets."""


class RecomputationError(RuntimeError):
    """Rows that were computed again differ so much that the run would lose or repeat rows.

    They were computed again because a worker or a node was lost.
    """


class TooManyErroredRowsError(RuntimeError):
    """More rows have failed than ``DataContext.max_errored_rows`` allows, or an overwrite has no rows left."""


class MissingColumnError(ValueError):
    """The program names a column that the rows lack. This is never taken for a bad row."""


class StreamError(RuntimeError):
    """A stream cannot continue without losing or repeating messages."""


class MessagesExpiredError(StreamError):
    """The source has deleted messages that the stream has not read."""


class StreamTakenOverError(StreamError):
    """A later run has opened the stream's checkpoint, so this run can commit nothing more."""


class StreamMismatchError(StreamError):
    """The stored position does not fit the source, or a later version of Mobula has written it."""


class StreamCorruptError(StreamError):
    """The file with the stream's position is missing, truncated or corrupt."""
