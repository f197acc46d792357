"""If the upload of a checkpoint fails, remote storage keeps the earlier checkpoint of that name."""

from pathlib import Path

import pytest
from fsspec.implementations.local import LocalFileSystem
from pyarrow import fs

from mobula.air._location import RemoteLocation, locate
from mobula.air._replace import recover, replace


class Expanding(LocalFileSystem):
    """Takes the path of a deletion as a pattern, as fsspec's file systems for buckets do."""

    def rm(self, path, recursive=False, maxdepth=None):
        super().rm(self.expand_path(path), recursive)


@pytest.fixture(params=["arrow", "fsspec"])
def run(request, tmp_path):
    """The folder of a run, which is `tmp_path` behind a file system that counts as remote."""
    if request.param == "arrow":
        return locate(tmp_path.name, fs.SubTreeFileSystem(str(tmp_path.parent), fs.LocalFileSystem()))
    return locate(str(tmp_path), fs.PyFileSystem(fs.FSSpecHandler(Expanding())))


def upload(name, *, fails=False):
    def gather(place):
        (place / "shards").make()
        (place / "shards" / name).write(b"weights")
        if fails:
            raise OSError("the upload has failed")

    return gather


def unreachable(*_):
    raise OSError("the storage is unreachable")


def files(folder: Path) -> list[str]:
    return sorted(str(path.relative_to(folder)) for path in folder.rglob("*") if path.is_file())


def test_a_failed_upload_keeps_the_earlier_checkpoint(run, tmp_path):
    replace(run / "latest", upload("old"))
    with pytest.raises(OSError, match="the upload has failed"):
        replace(run / "latest", upload("new", fails=True))
    assert files(tmp_path) == ["latest/shards/old"]


def test_a_failed_first_upload_deletes_only_its_own_files(run, tmp_path):
    replace(run / "epoch1", upload("kept"))
    with pytest.raises(OSError, match="the upload has failed"):
        replace(run / "epoch[1]", upload("new", fails=True))  # As a pattern, this name matches the other checkpoint.
    assert files(tmp_path) == ["epoch1/shards/kept"]
    assert not (tmp_path / "epoch[1]").exists()


def test_the_files_of_a_failed_upload_do_not_join_the_next_checkpoint(run, tmp_path, monkeypatch):
    replace(run / "latest", upload("old"))
    with monkeypatch.context() as patch, pytest.raises(OSError, match="the upload has failed"):
        patch.setattr(RemoteLocation, "delete", unreachable)
        replace(run / "latest", upload("failed", fails=True))
    replace(run / "latest", upload("new"))
    assert files(tmp_path) == ["latest/shards/new"]


@pytest.mark.parametrize(("fails", "survivor"), [(False, "third"), (True, "second")])
def test_the_last_complete_upload_survives_a_failed_copy(run, tmp_path, monkeypatch, fails, survivor):
    replace(run / "latest", upload("first"))
    with monkeypatch.context() as patch, pytest.raises(OSError, match="unreachable"):
        patch.setattr(RemoteLocation, "copy_to", unreachable)
        replace(run / "latest", upload("second"))
    if fails:
        with pytest.raises(OSError, match="the upload has failed"):
            replace(run / "latest", upload("third", fails=True))
    else:
        replace(run / "latest", upload("third"))
    recover(run)
    assert files(tmp_path) == [f"latest/shards/{survivor}"]
