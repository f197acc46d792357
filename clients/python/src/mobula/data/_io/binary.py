"""Reading files that are not tables: images, arrays, and raw bytes."""

from __future__ import annotations

import io
from collections.abc import Iterator

from mobula.data._blocks import formats
from mobula.data._blocks.tables import Block
from mobula.data._io.files import Opener
from mobula.data._lazy import np


def _contents(open_file: Opener) -> bytes:
    with open_file() as stream:
        return bytes(stream.read())


def read_bytes(open_file: Opener) -> Iterator[Block]:
    """Yields one row, with the column "bytes"."""
    yield formats.from_batch({"bytes": [_contents(open_file)]})


def read_array(allow_pickle: bool, open_file: Opener) -> Iterator[Block]:
    """Yields the rows of an array in the column "data", or those of the arrays of an .npz file under their names."""
    loaded = np.load(io.BytesIO(_contents(open_file)), allow_pickle=allow_pickle)
    yield formats.from_batch({"data": loaded} if isinstance(loaded, np.ndarray) else loaded)


def read_image(size: tuple[int, int] | None, mode: str | None, open_file: Opener) -> Iterator[Block]:
    """Yields one row, with the column "image"."""
    from PIL import Image, UnidentifiedImageError

    try:
        image: Image.Image = Image.open(io.BytesIO(_contents(open_file)))
    except UnidentifiedImageError:
        raise ValueError("it is not an image in a format that Pillow supports") from None
    if size is not None:
        image = image.resize((size[1], size[0]), Image.Resampling.BILINEAR)
    pixels = np.asarray(image if mode is None else image.convert(mode))
    yield formats.from_batch({"image": pixels[np.newaxis]})
