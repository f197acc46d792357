"""Archives behind a login, tar archives on an old Python, and what uv keeps of the inherited packages.

All servers are on loopback.
"""

from __future__ import annotations

import base64
import importlib.metadata
import io
import os
import subprocess
import tarfile
import threading
import zipfile
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest
from support.wheels import wheel

import mobula
from mobula._runtime_env import download, prepare, snapshot, venv
from mobula._storage import retries
from mobula.exceptions import RuntimeEnvSetupError
from mobula.util import state

BASIC = "Basic " + base64.b64encode(b"ann:dummy/password").decode()
LOGIN = "ann:dummy%2Fpassword@"


class Archives(BaseHTTPRequestHandler):
    """Records the login of each request. It gives the server's ``answers`` first, and then an archive."""

    server: Any

    def do_GET(self) -> None:
        self.server.logins.append(self.headers["Authorization"])
        self.server.agent = self.headers["User-Agent"]
        with zipfile.ZipFile(content := io.BytesIO(), "w") as archive:
            archive.writestr("project/answer.txt", "42")
        status, headers = self.server.answers.pop(0) if self.server.answers else (200, {})
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(content.getvalue())

    def log_message(self, format: str, *args: Any) -> None:
        pass


@pytest.fixture
def server(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Any]:
    monkeypatch.setenv("MOBULA_RUNTIME_DIR", str(tmp_path))
    monkeypatch.setenv("NETRC", str(tmp_path / "netrc"))
    monkeypatch.setattr(retries, "PAUSES_S", [0] * 9)
    with ThreadingHTTPServer(("127.0.0.1", 0), Archives) as running:
        vars(running).update(logins=[], answers=[], host=f"127.0.0.1:{running.server_port}")
        thread = threading.Thread(target=running.serve_forever, args=(0.01,))
        thread.start()
        yield running
        running.shutdown()
        thread.join()


def answer_in(uri: str) -> str:
    return Path(prepare._fetch(uri, keep_name=False), "answer.txt").read_text()


def test_each_login_is_sent(server: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    assert answer_in(f"http://{server.host}/a.zip") == answer_in(f"http://{LOGIN}{server.host}/a.zip?v=1/2") == "42"
    monkeypatch.setenv("RAY_RUNTIME_ENV_BEARER_TOKEN", "dummy-token\n")
    answer_in(f"http://{server.host}/a.zip")
    (tmp_path / "netrc").write_text("machine 127.0.0.1 login ann password dummy/password\n")
    answer_in(f"http://{server.host}/a.zip")
    assert server.logins == [None, BASIC, "Bearer dummy-token", BASIC]


def test_a_variable_sets_the_user_agent(server: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("RAY_RUNTIME_ENV_HTTP_USER_AGENT", "shop/2\n")
    assert answer_in(f"http://{server.host}/a.zip") == "42" and server.agent == "shop/2"


def test_a_redirect_keeps_the_login_only_on_the_same_server(server: Any) -> None:
    server.answers += [
        (302, {"Location": "/b.zip"}),
        (302, {"Location": f"http://localhost:{server.server_port}/c.zip"}),
    ]
    assert answer_in(f"http://{LOGIN}{server.host}/a.zip") == "42"
    assert server.logins == [BASIC, BASIC, None]


def test_a_busy_server_and_a_cut_answer_are_retried(server: Any) -> None:
    server.answers += [(503, {}), (200, {"Content-Length": "100000"})]
    assert answer_in(f"http://{server.host}/a.zip") == "42" and len(server.logins) == 3


@pytest.mark.parametrize(
    "uri",
    ["http://ann:secret@{}/a.zip?sig=secret", "http://ann:secret@{}/a b.zip?sig=secret", "ftp://ann:secret@{}/a.zip"],
)
def test_an_error_shows_no_secret(server: Any, uri: str) -> None:
    server.answers.append((404, {}))
    with pytest.raises(prepare.SetupError, match=r"\*\*\*@127") as caught:
        answer_in(uri.format(server.host))
    assert "secret" not in str(caught.value)


def test_an_installer_that_fails_shows_no_secret(tmp_path: Path) -> None:
    with pytest.raises(venv.InstallError, match=r"\*\*\*@host") as caught:
        venv.run(
            str(tmp_path), ["sh", "-c", "echo $0; exit 1", "--index-url=https://ann:secret@host/simple"], os.environ
        )
    assert "secret" not in str(caught.value)


def test_the_account_of_an_azure_uri_is_in_a_variable(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("AZURE_STORAGE_ACCOUNT", "")
    with pytest.raises(ValueError, match="AZURE_STORAGE_ACCOUNT"):
        download._for_arrow("azure://box/a.zip")
    monkeypatch.setenv("AZURE_STORAGE_ACCOUNT", "dummy")
    assert download._for_arrow("azure://box/a.zip") == "abfss://dummy.blob.core.windows.net/box/a.zip"


def test_no_listing_and_no_log_shows_a_login(binary: str, server: Any) -> None:
    @mobula.remote(runtime_env={"working_dir": f"http://ann:dummy-password@{server.host}/a.zip?sig=dummy-password"})
    class Reader:
        def ready(self) -> None:
            pass

    server.answers += [(404, {})] * 10
    with mobula.init(num_cpus=1) as context:
        reader = Reader.remote()
        with pytest.raises(RuntimeEnvSetupError) as caught:
            mobula.get(reader.ready.remote())
        listings = repr([state.list_runtime_envs(), state.list_actors(detail=True), state.list_tasks(detail=True)])
        logs = [file.read_text() for file in Path(context["session_dir"], "logs").rglob("*") if file.is_file()]
    assert "***@127.0.0.1" in listings and logs
    assert not [text for text in (str(caught.value), listings, *logs) if "dummy-password" in text]


def unpack_without_filter(folder: Path, monkeypatch: pytest.MonkeyPatch, *members: tuple[str, bytes, str]) -> Path:
    with tarfile.open(folder / "a.tgz", "w:gz") as archive:
        for name, kind, link in members:
            member = tarfile.TarInfo(name)
            member.type = kind
            member.linkname = link
            member.mode = 0o4777
            archive.addfile(member)
    if hasattr(tarfile, "data_filter"):
        monkeypatch.setattr(tarfile.TarFile, "extraction_filter", staticmethod(tarfile.fully_trusted_filter))
        monkeypatch.delattr(tarfile, "data_filter")
    (folder / "out").mkdir()
    snapshot.unpack(str(folder / "a.tgz"), str(folder / "out"))
    return folder / "out"


def test_a_tar_archive_is_unpacked_where_python_has_no_filter(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    members = (
        ("a/run", tarfile.REGTYPE, ""),
        ("b/soft", tarfile.SYMTYPE, "../a/run"),
        ("hard", tarfile.LNKTYPE, "a/run"),
    )
    out = unpack_without_filter(tmp_path, monkeypatch, *members)
    assert {(out / name).stat().st_mode & 0o7777 for name, _, _ in members} == {0o755}


@pytest.mark.parametrize(
    "members",
    [
        [("../outside", tarfile.REGTYPE, "")],
        [("link", tarfile.SYMTYPE, ".."), ("link/outside", tarfile.REGTYPE, "")],
        [("link", tarfile.LNKTYPE, "../a.tgz")],
        [("late", tarfile.SYMTYPE, "here/.."), ("here", tarfile.SYMTYPE, ".")],
        [("pipe", tarfile.FIFOTYPE, "")],
    ],
)
def test_nothing_leaves_the_destination_where_python_has_no_filter(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, members: Any
) -> None:
    with pytest.raises(ValueError, match=r"leads outside|special file"):
        unpack_without_filter(tmp_path, monkeypatch, *members)
    assert sorted(os.listdir(tmp_path)) == ["a.tgz", "out"]


@pytest.mark.long(ci=True)
@pytest.mark.parametrize("requirement", ["cloudpickle", "cloudpickle>=99"])
def test_uv_keeps_an_inherited_package_that_satisfies_the_request(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, requirement: str
) -> None:
    assert venv.find_uv(os.environ), "uv is not on PATH: run this test with make"
    monkeypatch.setenv("MOBULA_CACHE_DIR", str(tmp_path / "cache"))
    wheel(tmp_path, "cloudpickle", "99.0", "")
    spec = {
        "packages": [requirement],
        "uv_pip_install_options": ["--no-index", "--no-cache", f"--find-links={tmp_path}"],
    }
    python = venv.ensure("uv", spec, os.environ)
    code = "import cloudpickle, importlib.metadata as m; print(m.version('cloudpickle'))"
    found = subprocess.run([python, "-c", code], capture_output=True, text=True, check=True).stdout.strip()
    is_kept = requirement == "cloudpickle"
    assert found == (importlib.metadata.version("cloudpickle") if is_kept else "99.0")
    assert [folder.name for folder in Path(venv.site_directory(python)).glob("*.dist-info")] == (
        [] if is_kept else ["cloudpickle-99.0.dist-info"]
    )


@pytest.mark.long(ci=True)
def test_a_relative_requirements_file_is_in_the_working_directory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("MOBULA_CACHE_DIR", str(tmp_path / "cache"))
    wheel(tmp_path, "shopkit", "1.0", "")
    spec = {"packages": ["-r requirements.txt"], "uv_pip_install_options": ["--no-index", f"--find-links={tmp_path}"]}
    variables = {**os.environ, venv.WORKING_DIR: str(tmp_path)}
    with pytest.raises(venv.InstallError, match=r"requirements\.txt"):
        venv.ensure("uv", spec, variables)
    (tmp_path / "requirements.txt").write_text("shopkit\n")
    subprocess.run([venv.ensure("uv", spec, variables), "-c", "import shopkit"], check=True)
