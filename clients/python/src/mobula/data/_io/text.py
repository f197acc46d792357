"""Reading text: its encoding, and its lines."""

from __future__ import annotations

import codecs
import io
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from mobula.data._blocks import tables
from mobula.data._blocks.tables import Block
from mobula.data._io.files import Opener
from mobula.data._io.paths import COMPRESSIONS
from mobula.data._lazy import np, pa, pc

CHUNK = 1 << 20
"""How much text is parsed at a time."""

_MARKS = {
    codecs.BOM_UTF32_LE: "utf-32",
    codecs.BOM_UTF32_BE: "utf-32",
    codecs.BOM_UTF16_LE: "utf-16",
    codecs.BOM_UTF16_BE: "utf-16",
    codecs.BOM_UTF8: "utf-8-sig",
}
_NOT_TEXT = {
    b"PK\x03\x04": "a zip archive or an Excel workbook: unpack it, or save it as text",
    b"\xd0\xcf\x11\xe0": "an Excel workbook: save it as text",
    b"PAR1\x15": "Parquet: use read_parquet",
    b"\xfd7zXZ\0": "compressed with xz, which Arrow cannot read: unpack it",
    b"7z\xbc\xaf\x27\x1c": "a 7z archive: unpack it",
    **{
        magic: f"compressed with {name}: end its name in {COMPRESSIONS[name]}, "
        f'or give arrow_open_stream_args={{"compression": "{name}"}}'
        for magic, name in [
            (b"\x1f\x8b", "gzip"),
            (b"\x28\xb5\x2f\xfd", "zstd"),
            (b"\x04\x22\x4d\x18", "lz4"),
            *((b"BZh%d1AY&SY" % level, "bz2") for level in range(1, 10)),
        ]
    },
}


def encoding_of(open_file: Opener, given: str | None) -> str:
    """Returns the encoding of a file.

    The encoding that its first bytes show takes precedence over the given one. The default is UTF-8.
    """
    with open_file() as stream:
        head = stream.read(10)
    for magic, what in _NOT_TEXT.items():
        if head.startswith(magic):
            raise ValueError(f"it is {what}")
    given = codecs.lookup(given or "utf-8").name.removesuffix("-sig")
    if given == "utf-8" and b"\0\0" in (head[:4:2], head[1:4:2]):
        given = "utf-16-le" if head[0] else "utf-16-be"
    return next((encoding for mark, encoding in _MARKS.items() if head.startswith(mark)), given)


def wrong_encoding(where: str, encoding: str) -> ValueError:
    """Returns the error for bytes that are not valid in an encoding."""
    return ValueError(
        f'{where} is not {encoding.upper()}: give the encoding, such as encoding="cp1252" for a file from Windows'
    )


@contextmanager
def _decoding() -> Iterator[None]:
    try:
        yield
    except UnicodeDecodeError as error:
        raise wrong_encoding(repr(error.object[max(0, error.start - 12) : error.end + 12]), error.encoding) from None


@contextmanager
def open_text(open_file: Opener, encoding: str | None) -> Iterator[io.TextIOWrapper]:
    """Opens a file as text, in which all kinds of line ends are newlines."""
    with _decoding(), open_file() as stream:
        yield io.TextIOWrapper(stream, encoding_of(open_file, encoding))


@contextmanager
def open_utf8(open_file: Opener, encoding: str | None) -> Iterator[Callable[[int], bytes]]:
    """Opens a text file, and gives a function that reads about a given number of bytes of it as UTF-8.

    The function returns empty bytes at the end.
    """
    encoding = encoding_of(open_file, encoding)
    with _decoding(), open_file() as stream:
        if encoding == "utf-8-sig":
            stream.read(len(codecs.BOM_UTF8))
        if encoding in ("utf-8", "utf-8-sig"):
            yield stream.read
        else:
            text = io.TextIOWrapper(stream, encoding, newline="")
            yield lambda size: text.read(size).encode()


def decoded(data: bytes) -> str:
    """Decodes UTF-8. For invalid bytes, it raises a ValueError that suggests a fix."""
    with _decoding():
        return data.decode()


def has_match(data: bytes, pattern: str) -> bool:
    """Searches bytes with Arrow's regular expressions.

    On a long text, they are several times faster than Python's.
    """
    offsets = pa.py_buffer((0).to_bytes(8, "little") + len(data).to_bytes(8, "little"))
    text = pa.Array.from_buffers(pa.large_binary(), 1, [None, offsets, pa.py_buffer(data)])
    return bool(pc.match_substring_regex(text, pattern)[0].as_py())


def count_lines(data: bytes) -> int:
    """Returns the number of line ends in a text."""
    # NumPy counts several times faster than bytes.count.
    return int(np.count_nonzero(np.frombuffer(data, np.uint8) == ord("\n"))) or data.count(b"\r")


def read_lines(encoding: str | None, drop_empty: bool, open_file: Opener) -> Iterator[Block]:
    """Yields the lines of a file in the column "text"."""
    with open_text(open_file, encoding) as text:
        while lines := text.readlines(CHUNK):
            yield tables.table(
                {
                    "text": pa.array(
                        [line.removesuffix("\n") for line in lines if not (drop_empty and line.isspace())], pa.string()
                    )
                }
            )
