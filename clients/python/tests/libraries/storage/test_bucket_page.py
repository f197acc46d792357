"""The examples of docs/libraries/buckets.md work with MinIO."""

import re
from pathlib import Path

import pyarrow.fs
import pytest
from support import manual
from support.s3 import SECRET, USER, s3_server

pytestmark = [pytest.mark.timeout(360), pytest.mark.usefixtures("binary")]

PAGE = manual.ROOT / "docs/libraries/buckets.md"
MARK = f"<!-- tested: {Path(__file__).resolve().relative_to(manual.ROOT).as_posix()} -->\n"
VARIABLES = {"AWS_ACCESS_KEY_ID": USER, "AWS_SECRET_ACCESS_KEY": SECRET, "AWS_EC2_METADATA_DISABLED": "true"}


def for_server(text, address):
    """Returns the page without this test's marks, and with a server's address in each URI and file system."""
    text = text.replace(MARK, "").replace("localhost:9000", address)
    return re.sub(r'"(s3://[^"?]+)"', rf'"\1?endpoint_override={address}&region=us-east-1&scheme=http"', text)


def test_examples_work(tmp_path, monkeypatch):
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    (tmp_path / "minio").mkdir()
    with s3_server(tmp_path / "minio") as address:
        pyarrow.fs.S3FileSystem(
            access_key=USER,
            secret_key=SECRET,
            endpoint_override=address,
            region="us-east-1",
            scheme="http",
            allow_bucket_creation=True,
        ).create_dir("my-bucket")
        page = tmp_path / PAGE.name
        page.write_text(for_server(PAGE.read_text(), address))
        programs = manual.programs(page)
        assert programs

        for number, program in enumerate(programs):
            assert all(address in uri for uri in re.findall(r"\w+://\S+", program.code)), "a URI names a real cloud"
            directory = tmp_path / str(number)
            directory.mkdir()
            manual.run(program, directory, VARIABLES)
