"""Pickles the Arrow-backed columns of pandas without copying them first.

pandas concatenates the chunks of such a column before it pickles the column, which copies even a single chunk. The
pickle that this module writes has the same form as the pickle of pandas, so the reader needs nothing but pandas.
"""

from __future__ import annotations

from typing import Any

_BYTES_MIN = 64 << 10
"""Copying a smaller column is faster than avoiding the copy."""


def reduce_column(column: Any) -> Any:
    """Reduces an ArrowExtensionArray or an ArrowStringArray. Returns NotImplemented if pandas must do that."""
    chunks = vars(column).get("_pa_array")
    if chunks is None or chunks.num_chunks != 1 or chunks.get_total_buffer_size() < _BYTES_MIN:
        return NotImplemented
    from mobula._values import arrow

    chunk = chunks.chunk(0)
    if not arrow.is_whole(chunk):
        return NotImplemented  # The copy removes the rows around a slice.
    # The rest of the state differs between versions, so pandas computes it from a column without rows.
    empty = object.__new__(type(column))
    vars(empty).update(vars(column), _pa_array=chunks.slice(0, 0))
    match empty.__reduce_ex__(5):
        case (create, arguments, {"_pa_array": rows} as state, None, None) if type(rows) is type(chunk):
            return create, arguments, {**state, "_pa_array": chunk}
        case _:
            return NotImplemented
