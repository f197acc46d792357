"""An S3 server on loopback."""

import contextlib
import os
import shutil
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from support.eventually import eventually

USER = "tester"
SECRET = "secret-of-the-test"


@contextlib.contextmanager
def s3_server(directory: Path) -> Iterator[str]:
    """Runs MinIO in a directory, and yields its address."""
    program = os.environ.get("MOBULA_MINIO") or shutil.which("minio")
    if not program:
        pytest.skip(
            "there is no S3 server: install conda-forge's minio-server, "
            "and put minio on PATH or name it in MOBULA_MINIO"
        )
    # MinIO does not take port 0. While this socket is bound, the system gives its port to no other program. It does not
    # listen, so MinIO can.
    reserved = socket.socket()
    reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    reserved.bind(("127.0.0.1", 0))
    address = f"127.0.0.1:{reserved.getsockname()[1]}"
    settings = {f"MINIO_{name}": "off" for name in ("UPDATE", "BROWSER", "CALLHOME_ENABLE")}
    environment = {"HOME": str(directory), "MINIO_ROOT_USER": USER, "MINIO_ROOT_PASSWORD": SECRET, **settings}
    with open(directory / "log", "w") as log:
        server = subprocess.Popen(
            [program, "server", "--address", address, directory / "data"], env=environment, stdout=log, stderr=log
        )
    try:
        eventually(
            lambda: server.poll() is not None or "API: " in (directory / "log").read_text(), "the start of MinIO"
        )
        assert server.poll() is None, (directory / "log").read_text()
        yield address
    finally:
        server.kill()
        server.wait()
        reserved.close()
