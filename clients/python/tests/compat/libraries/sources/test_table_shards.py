"""read_webdataset, with shards that the package webdataset has written."""

import io
import json
import tarfile

import numpy as np
import pytest
import webdataset
from PIL import Image

from mobula import data
from mobula.data._io.webdataset import ALLOWS_PICKLES

pytestmark = pytest.mark.usefixtures("node")

IMAGE = np.arange(12, dtype=np.uint8).reshape(2, 2, 3)


def shard(path, *samples):
    with open(path, "wb") as file, webdataset.TarWriter(file, compress="gz" if path.suffix != ".tar" else False) as tar:
        for number, sample in enumerate(samples):
            tar.write({"__key__": f"set/{number}", **sample})
    return path


@pytest.mark.parametrize("name", ["a.tar", "a.tar.gz", "a.tgz"])
def test_members_are_grouped_and_decoded(name, tmp_path):
    sample = {"cls": 3, "txt": "é", "json": {"tags": ["a"]}, "mp": [1], "bin": b"\0"}
    path = shard(tmp_path / name, sample | {"left.png": IMAGE, "npy": IMAGE[0]}, {"cls": 4})
    first, second = data.read_webdataset(tmp_path).take_all()
    assert (first.pop("left.png") == IMAGE).all() and (first.pop("npy") == IMAGE[0]).all()
    assert first == {"__key__": "set/0", **sample, "__url__": str(path)}
    assert (second["cls"], second["txt"], second["left.png"]) == (4, None, None)


def test_many_rows_keep_their_order(tmp_path):
    for number in range(2):
        shard(tmp_path / f"{number}.tar", *({"cls": 600 * number + at} for at in range(600)))
    assert [row["cls"] for row in data.read_webdataset(tmp_path).take_all()] == list(range(1200))


def test_options_of_read_webdataset(tmp_path, capsys):
    path = shard(tmp_path / "a.tar", {"cls": 3, "png": IMAGE, "json": {"tags": ["a"]}}, {"cls": 4})

    def first(**options):
        row = data.read_webdataset(path, **options).take(1)[0]
        return {name: value for name, value in row.items() if not name.startswith("__")}

    assert first(decoder=None, suffixes=["cls"]) == first(decoder=False, suffixes=["*.cls"]) == {"cls": b"3"}
    assert isinstance(first(decoder="PIL")["png"], Image.Image)
    assert first(decoder=[True, lambda row: {"next": row["cls"] + 1}]) == {"next": 4}
    assert first(fileselect=["*/1.*"]) == first(fileselect=lambda name: "1" in name) == {"cls": 4}
    assert first(filerename=[(".cls", ".text"), str.upper], decoder=None, suffixes="TEXT") == {"TEXT": b"3"}
    assert first(expand_json=True, suffixes=lambda name: name == "json") == {"json": {"tags": ["a"]}, "tags": ["a"]}
    assert first(include_paths=True, suffixes=[]) == {"path": str(path)}
    ((work, _),) = data.read_webdataset(path, verbose_open=True)._plan.source.pieces(1, 1)
    list(work.make())
    assert f"start {path}" in capsys.readouterr().out
    with pytest.raises(ValueError, match="a decoder must be"):
        data.read_webdataset(path, decoder="torchrgb")
    with pytest.raises(ValueError, match="which no node of the cluster has"):
        first(resources={"absent": 1})


def test_only_the_members_of_selected_columns_are_decoded(tmp_path):
    rows = data.read_webdataset(shard(tmp_path / "a.tar", {"cls": 3, "png": b"no image"}, {"png": b""}))
    assert rows.select_columns("cls").take_all() == [{"cls": 3}, {"cls": None}]
    with pytest.raises(ValueError, match=r"a\.tar: member set/0\.png"):
        rows.take_all()


def test_pickles_are_loaded_only_on_request(tmp_path, monkeypatch):
    path = shard(tmp_path / "a.tar", {"pickle": {"a": 1}})
    with pytest.raises(ValueError, match=ALLOWS_PICKLES):
        data.read_webdataset(path).take_all()
    monkeypatch.setenv(ALLOWS_PICKLES, "1")
    assert data.read_webdataset(path).take(1)[0]["pickle"] == {"a": 1}


@pytest.mark.parametrize("damage", ["cut between members", "cut in a header", "cut in the data", "wrong header"])
def test_a_damaged_shard_is_an_error(damage, tmp_path):
    path = shard(tmp_path / "a.tar", *[{"txt": "a" * 2000}] * 3)
    content = path.read_bytes()
    with tarfile.open(path) as archive:
        start = archive.getmembers()[1].offset
    cuts = {"cut between members": start, "cut in a header": start + 100, "cut in the data": start + 2000}
    path.write_bytes(content[: cuts[damage]] if damage in cuts else content[:start] + b"?" + content[start + 1 :])
    with pytest.raises(ValueError, match="not a complete tar file"):
        data.read_webdataset(path).take_all()


def test_members_of_a_row_that_are_apart_are_an_error(tmp_path):
    with tarfile.open(tmp_path / "a.tar", "w") as archive:
        for name in "a.txt", "b.txt", "a.bin":
            archive.addfile(tarfile.TarInfo(name), io.BytesIO())
    with pytest.raises(ValueError, match="are not adjacent"):
        data.read_webdataset(tmp_path).take_all()


def errors(folder):
    return [json.loads(line) for path in folder.iterdir() for line in path.read_text().splitlines()]


def skipping(rows, folder, limit):
    rows.context.max_errored_rows, rows.context.errored_rows_path = limit, folder
    return rows


@pytest.mark.parametrize(
    ("bad", "options"),
    [
        ({"png": b"no image"}, {}),
        ({"cls": b"three"}, {}),
        ({"json": b"{"}, {}),
        ({"npy": b""}, {}),
        ({"json": [1]}, {"expand_json": True}),
        ({"cls": 0}, {"decoder": [True, lambda row: row | {"inverse": 1 / row["cls"]}]}),
    ],
)
def test_a_sample_that_cannot_be_decoded_is_one_bad_row(bad, options, tmp_path):
    path = shard(tmp_path / "a.tar", bad, {"cls": 1}, bad, {"cls": 3}, bad)
    rows = skipping(data.read_webdataset(path, **options), tmp_path / "errors", 3)
    assert [row["cls"] for row in rows.take_all()] == [1, 3]
    assert [(each["operator"], each["row"]) for each in errors(tmp_path / "errors")] == [
        ("ReadWebDataset", {"path": str(path), "key": f"set/{number}"}) for number in (0, 2, 4)
    ]
    with pytest.raises(data.TooManyErroredRowsError):
        skipping(rows, tmp_path / "errors", 2).count()


def test_a_write_with_a_checkpoint_reports_a_bad_sample_once(tmp_path):
    rows = data.read_webdataset(shard(tmp_path / "a.tar", {"cls": 0}, {"cls": b"one"}, {"cls": 2}))
    rows.context.checkpoint_config = {"id_column": "__key__", "checkpoint_path": tmp_path / "checkpoint"}
    skipping(rows, tmp_path / "errors", 1).write_parquet(tmp_path / "out")
    assert data.read_parquet(tmp_path / "out").unique("cls") == [0, 2]
    assert [each["row"]["key"] for each in errors(tmp_path / "errors")] == ["set/1"]


def test_a_refused_pickle_is_no_bad_row(tmp_path):
    rows = data.read_webdataset(shard(tmp_path / "a.tar", {"pickle": {"a": 1}}))
    with pytest.raises(ValueError, match=ALLOWS_PICKLES):
        skipping(rows, tmp_path / "errors", -1).take_all()
