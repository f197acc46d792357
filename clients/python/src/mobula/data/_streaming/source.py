"""The interface of a source of messages."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from mobula.data._blocks.formats import Batch


class StreamSource:
    """The base class of sources whose messages have offsets, and can be read again. Give one to `read_stream`.

    A subclass defines `get_name`, `available` and `read`. An exception from them fails the stream, so a source should
    itself wait for a server that restarts. Tasks get pickled copies of the source.

    Examples:
        >>> from mobula import data
        >>> from mobula.data import streaming
        >>> class Numbers(streaming.StreamSource):
        ...     def get_name(self):
        ...         return "Numbers"
        ...
        ...     def available(self):
        ...         return {"all": range(3)}
        ...
        ...     def read(self, partition, start, stop):
        ...         yield {"number": list(range(start, stop))}
        >>> streaming.Stream(data.read_stream(Numbers()), print, "numbers-position").run(until_caught_up=True)
        {'number': array([0, 1, 2])} 0
    """

    def get_name(self) -> str:
        """Returns a name for the data, such as its database and its table. A checkpoint refuses any other name."""
        raise NotImplementedError(
            f"{type(self).__name__} must define get_name(), and return a name for its data, such as the database and "
            "the table. That name keeps a stream from continuing at the offsets of other data"
        )

    def available(self) -> Mapping[str, range]:
        """Returns the name of each partition, with the offsets from its oldest message to the end of its messages.

        The driver calls it before each batch. Neither end of a range may move backwards. A partition that appears
        later is read from its oldest message.
        """
        raise NotImplementedError

    def read(self, partition: str, start: int, stop: int) -> Iterable[Batch]:
        """Yields the messages with offsets from ``start`` to below ``stop``, as batches of any format.

        It runs in a task, and must give the same rows in the same order each time. An offset may have no message.

        Raises:
            MessagesExpiredError: if the source has deleted some of these messages.
        """
        raise NotImplementedError

    def initial_offsets(self) -> Mapping[str, int]:
        """Returns the offsets at which a stream with a new checkpoint starts.

        A partition that is left out starts at its oldest message. By default, all do.
        """
        return {}

    def _check_partitions(self, stored: Collection[str]) -> None:
        """Raises StreamMismatchError if the position names replaced partitions. It is called after `available`."""

    def close(self) -> None:
        """Releases the driver's connections at the end of a run. Another run may use the source afterwards.

        A run calls all methods but `read` on its own thread. If streams in several threads share the source, each
        thread needs its own connections.
        """
