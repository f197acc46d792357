"""Uploads the local files that a runtime environment names."""

from __future__ import annotations

import hashlib
import io
import os
import shutil
import stat
import zipfile
from collections.abc import Mapping, Sequence
from typing import Any

from mobula._runtime_env import check_job, snapshot
from mobula._runtime_env.fields import is_uri
from mobula._runtime_env.send import default_excludes
from mobula.job_submission._connection import Connection, RequestError

_BYTES_MAX = 100 << 20  # as the server has it
_ADVICE = "Leave files out with .gitignore, .rayignore or 'excludes'."


def upload_local_files(connection: Connection, runtime_env: Mapping[str, Any] | None) -> dict[str, Any]:
    """Returns a checked runtime environment that names no file of this machine.

    Raises TypeError or ValueError for a wrong field.
    """
    env = check_job(runtime_env)
    if callable(env.get("worker_process_setup_hook")):
        raise ValueError('The worker_process_setup_hook of a submission must be a string, such as "module.function".')
    excludes = [*default_excludes(), *env.pop("excludes", ())]
    if "working_dir" in env:
        env["working_dir"] = _upload(connection, env["working_dir"], excludes, is_module=False)
    if "py_modules" in env:
        env["py_modules"] = [_upload(connection, module, excludes, is_module=True) for module in env["py_modules"]]
    return env


def _upload(connection: Connection, source: str, excludes: Sequence[str], *, is_module: bool) -> str:
    """Uploads a path unless the server has its content, and returns its URI."""
    if is_uri(source):
        return source
    content, extension = _pack(os.path.abspath(source), excludes, is_module=is_module)
    name = f"_ray_pkg_{hashlib.sha256(content).hexdigest()[:32]}{extension}"
    try:
        connection.call("GET", f"/api/packages/gcs/{name}")
    except RequestError as e:
        if e.status != 404:
            raise
        connection.call("PUT", f"/api/packages/gcs/{name}", content, "application/zip")
    return f"gcs://{name}"


def _pack(source: str, excludes: Sequence[str], *, is_module: bool) -> tuple[bytes, str]:
    """Returns the package of a path, and the extension of its name. The same files give the same bytes."""
    name = os.path.basename(source)
    extension = os.path.splitext(source)[1]
    if os.path.isdir(source):
        entries = snapshot.walk(source, excludes, gitignore=os.environ.get("RAY_RUNTIME_ENV_IGNORE_GITIGNORE") != "1")
        return _zip(source, entries, f"{name}/" if is_module else ""), ".zip"
    size = os.path.getsize(source)
    if extension == ".py" and is_module:
        return _zip(source, [snapshot.Entry(name, source, size)], ""), ".zip"
    if extension == ".zip" or (extension == ".whl" and is_module):
        _check_size(source, size)
        with open(source, "rb") as file:
            return file.read(), extension
    raise ValueError(
        f"{source}: a working directory must be a directory or a .zip file, and a module may also be a .py or .whl file"
    )


def _zip(source: str, entries: Sequence[snapshot.Entry], prefix: str) -> bytes:
    if sum(max(entry.size, 0) for entry in entries) > snapshot.BYTES_MAX:
        raise ValueError(f"{source} has more than {snapshot.BYTES_MAX >> 20} MiB. {_ADVICE}")
    content = io.BytesIO()
    with zipfile.ZipFile(content, "w") as archive:
        for entry in entries:
            if entry.size < 0:
                archive.writestr(zipfile.ZipInfo(f"{prefix}{entry.name}/"), b"")
                continue
            info = zipfile.ZipInfo(prefix + entry.name)
            info.compress_type = zipfile.ZIP_DEFLATED
            info.external_attr = (stat.S_IFREG | 0o644 | os.stat(entry.path).st_mode & 0o100) << 16
            with open(entry.path, "rb") as file, archive.open(info, "w") as member:
                shutil.copyfileobj(file, member)
            _check_size(source, content.tell())
    return content.getvalue()


def _check_size(source: str, size: int) -> None:
    if size > _BYTES_MAX:
        raise ValueError(f"The archive of {source} is larger than {_BYTES_MAX >> 20} MiB. {_ADVICE}")
