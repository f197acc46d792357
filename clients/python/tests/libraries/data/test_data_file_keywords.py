"""Keywords of readers and writers that choose files, name them or convert their columns."""

import os

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from mobula import data
from mobula.data.datasource import BlockMetadata, FilenameProvider

pytestmark = pytest.mark.usefixtures("node")


class Names(FilenameProvider):
    def __init__(self, template):
        self.template = template

    def get_filename_for_task(self, write_uuid, task_index):
        return self.template.format(task_index)


def test_a_provider_names_every_file(tmp_path):
    rows = data.from_items([1, 2, 3, 4, 5], override_num_blocks=2)
    rows.write_csv(tmp_path, filename_provider=FilenameProvider(dataset_uuid="first", file_format="txt"))
    assert len(list(tmp_path.glob("first_*_00000?.txt"))) == 2
    rows.write_csv(tmp_path, filename_provider=Names("part{}.csv"), max_rows_per_file=2, mode="overwrite")
    for template, words in ("same.csv", "gives several files the name"), ("../{}.csv", "without a folder"):
        with pytest.raises(ValueError, match=words):
            rows.write_csv(tmp_path, filename_provider=Names(template), mode="overwrite")
    with pytest.raises(ValueError, match="already has a file"):
        rows.limit(1).write_csv(tmp_path, filename_provider=Names("part{}.csv"))
    assert sorted(os.listdir(tmp_path)) == ["part0.csv", "part1.csv", "part1_000001.csv"]
    assert data.read_csv(tmp_path).take_all() == rows.take_all()


def test_read_parquet_skips_paths_and_decodes_tensors(tmp_path):
    pq.write_table(pa.table({"v": [np.arange(4, dtype="int16").tobytes()]}), tmp_path / "good.parquet")
    (tmp_path / "bad.parquet").write_text("broken")
    gone = tmp_path / "gone.parquet"
    options = {"tensor_column_schema": {"v": (np.int16, (2, 2))}, "merge_schema": True}
    rows = data.read_parquet([tmp_path, gone], skip_paths=[tmp_path / "bad.parquet", gone], **options)
    assert rows.take_batch()["v"].tolist() == [[[0, 1], [2, 3]]]


def test_write_json_takes_keywords_from_a_function(tmp_path):
    data.from_items(["ä"]).write_json(
        tmp_path, pandas_json_args_fn=lambda: {"force_ascii": False, "date_format": "iso"}
    )
    assert next(tmp_path.iterdir()).read_text("utf-8") == '{"item":"ä"}\n'


def test_custom_formats_take_the_arguments_of_streams(tmp_path):
    class Sink(data.BlockBasedFileDatasink):
        def write_block_to_file(self, block, file):
            file.write(block.to_numpy(columns="item")[0])

    class Source(data.FileBasedDatasource):
        def _read_stream(self, f, path):
            yield {"item": [f.read()]}

    options = {"open_stream_args": {"compression": "gzip"}}
    data.from_items([b"abc"]).write_datasink(Sink(tmp_path, filename_provider=Names("packed"), **options))
    assert (tmp_path / "packed").read_bytes().startswith(b"\x1f\x8b")
    assert data.read_datasource(Source(tmp_path, **options)).take_all() == [{"item": b"abc"}]


def test_a_datasource_gets_the_context_if_it_asks_for_it():
    class Source(data.Datasource):
        def get_read_tasks(self, parallelism, per_task_row_limit, data_context):
            return [
                data.ReadTask(
                    lambda: [{"n": [data_context.max_errored_blocks]}],
                    BlockMetadata(),
                    per_task_row_limit=per_task_row_limit,
                )
            ]

    with data.DataContext.current(data.DataContext(max_errored_blocks=7, use_polars=True)):
        rows = data.read_datasource(Source())
    assert rows.take_all() == [{"n": 7}] and data.DataContext.get_current().max_errored_blocks == 0
