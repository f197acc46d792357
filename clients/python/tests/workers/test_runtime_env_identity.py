"""A cached environment never contradicts its request, and the processes of a job run the same code."""

from __future__ import annotations

import functools
import http.server
import io
import shutil
import site
import socket
import subprocess
import threading
import zipfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from support.nodes import nodes
from support.submissions import client_of, output_of

import mobula
from mobula._runtime_env import answers, venv
from mobula._runtime_env.prepare import prepare
from mobula.util.state import list_tasks


@pytest.fixture(autouse=True)
def cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(venv, "cache_directory", lambda: str(tmp_path / "cache"))


def name_of(*packages: str, options: tuple[str, ...] = (), **variables: str) -> str:
    return venv._digest("pip", {"packages": list(packages), "pip_install_options": list(options)}, variables)


def test_an_upgrade_of_an_inherited_package_changes_the_name(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(site, "getsitepackages", lambda: [str(tmp_path)])
    (tmp_path / "shopkit-1.0.dist-info").mkdir()
    before = name_of("shopkit==1.0")
    (tmp_path / "shopkit-1.0.dist-info").rename(tmp_path / "shopkit-2.0.dist-info")
    assert name_of("shopkit==1.0") != before


@pytest.mark.parametrize("field", ["working_dir", "py_modules"])
def test_the_workers_of_a_submission_use_the_environment_of_its_entrypoint(
    field: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for owner in ("supervisor", "node"):  # Each has its own copy of the snapshot.
        (tmp_path / owner / "snapshot/project.egg-info").mkdir(parents=True)
    monkeypatch.setattr(venv, "build_once", lambda name, build: str(tmp_path / name))
    uri = f"file://{tmp_path}/node/snapshot"
    env = {"pip": {"packages": ["shopkit"]}, field: uri if field == "working_dir" else [uri]}
    monkeypatch.delenv("PYTHONPATH", raising=False)
    of_entrypoint = prepare(env).command
    monkeypatch.setenv("PYTHONPATH", str(tmp_path / "supervisor/snapshot"))
    assert prepare(env).command != of_entrypoint  # Outside a submission, the packages on PYTHONPATH count.
    monkeypatch.setenv("MOBULA_SUBMISSION_UID", "1")
    assert prepare(env).command == of_entrypoint


def test_variables_that_choose_packages_change_the_name() -> None:
    assert name_of("shopkit==${V}", V="1") != name_of("shopkit==${V}", V="2")
    assert name_of("torch", PIP_INDEX_URL="https://cpu.invalid") != name_of(
        "torch", PIP_INDEX_URL="https://gpu.invalid"
    )
    assert name_of("torch", UNRELATED="1") == name_of("torch")


def test_every_way_to_name_a_constraint_counts_its_content(tmp_path: Path) -> None:
    (tmp_path / "outer.txt").write_text("-c pins.txt\n")
    pins = tmp_path / "pins.txt"
    ways = [
        functools.partial(name_of, f"-r {tmp_path}/outer.txt"),
        functools.partial(name_of, "shopkit", options=("-c", str(pins))),
        functools.partial(name_of, "shopkit", options=(f"--constraint={pins}",)),
        functools.partial(name_of, "shopkit", PIP_CONSTRAINT=str(pins)),
    ]
    names = set()
    for version in "12":
        pins.write_text(f"shopkit=={version}\n")
        names |= {way() for way in ways}
    assert len(names) == 2 * len(ways)


def test_requirements_in_a_new_snapshot_keep_the_name_unless_they_are_editable(tmp_path: Path) -> None:
    for snapshot in "ab":
        (tmp_path / snapshot).mkdir()
        (tmp_path / snapshot / "requirements.txt").write_text("shopkit==1.0\n")
    directory = f"${{{venv.WORKING_DIR}}}"
    for line, count in {f"-r {directory}/requirements.txt": 1, f"-e {directory}": 2}.items():
        assert len({name_of(line, **{venv.WORKING_DIR: str(tmp_path / each)}) for each in "ab"}) == count


def test_a_branch_is_looked_up_once_for_each_job(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    repository = tmp_path / "shopkit"
    git = ["git", "-C", str(repository), "-c", "user.name=Test", "-c", "user.email=test@example.com"]
    commit = functools.partial(subprocess.run, [*git, "commit", "-q", "--allow-empty", "-m", "Change"], check=True)
    subprocess.run(["git", "init", "-q", "-b", "main", repository], check=True)
    monkeypatch.setenv("MOBULA_RUNTIME_DIR", str(tmp_path))

    def name_in(job: str) -> str:
        monkeypatch.setenv(answers.JOB, job)
        return name_of(f"shopkit @ git+file://{repository}@main")

    commit()
    first = name_in("first")
    commit()
    assert name_in("first") == first
    second = name_in("second")
    assert second != first
    repository.rename(tmp_path / "unreachable")
    assert name_in("third") == second


def test_a_node_forgets_its_oldest_answers(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("MOBULA_RUNTIME_DIR", str(tmp_path))
    monkeypatch.setenv(answers.JOB, "job")
    monkeypatch.setattr(answers, "_ANSWERS_MAX", 2)
    for question in "abcd":
        answers.once(question, lambda: "yes")
    assert len(list((tmp_path / "runtime/.answers").iterdir())) == 2


@pytest.fixture
def branch() -> Iterator[str]:
    """The URI of an archive that has a new commit after each download."""
    downloads = []

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            downloads.append(self.path)
            content = io.BytesIO()
            with zipfile.ZipFile(content, "w") as archive:
                archive.writestr("project/settings.py", f"COMMIT = {len(downloads)}\n")
            self.send_response(200)
            self.end_headers()
            self.wfile.write(content.getvalue())

        def log_message(self, *_: Any) -> None:
            pass

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield f"http://127.0.0.1:{server.server_port}/main.zip"
        server.shutdown()
        thread.join()


def test_a_node_fetches_an_archive_once_for_each_job(binary: str, branch: str) -> None:
    mobula.shutdown()
    with nodes(binary) as group:
        head = group.start("head", "up")
        for commit in (1, 2):
            with mobula.init(str(head.directory), runtime_env={"working_dir": branch}):
                read = mobula.remote(lambda: __import__("settings").COMMIT)
                own = read.options(runtime_env={"env_vars": {"RANK": "1"}})
                assert mobula.get([read.remote(), own.remote()]) == [commit, commit]


def test_all_nodes_run_the_archive_of_a_submissions_entrypoint(binary: str, branch: str) -> None:
    program = (
        "import mobula, settings; read = mobula.remote(lambda: __import__('settings').COMMIT); "
        "print('commits', settings.COMMIT, *mobula.get([read.options(resources={name: 1}).remote() for name in 'ab']))"
    )
    with nodes(binary) as group:
        head = group.start("head", "up", "--listen", "127.0.0.1", "--resource", "a=1")
        group.start("member", *head.join_arguments(), "--resource", "b=1")
        said = output_of(client_of(head), f'python -c "{program}"', runtime_env={"working_dir": branch})
    assert "commits 1 1 1" in said


@pytest.mark.parametrize("field", ["working_dir", "py_modules"])
@pytest.mark.parametrize("is_remote", [False, True])
def test_all_nodes_run_the_archive_that_the_drivers_node_has_fetched(
    binary: str, branch: str, field: str, is_remote: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    mobula.shutdown()
    read = mobula.remote(lambda: __import__("settings").COMMIT)
    with nodes(binary) as group:
        head = group.start("head", "up", "--listen", "127.0.0.1", "--resource", "a=1")
        monkeypatch.setenv("RAY_AUTH_TOKEN", head.token)
        address = head.url.replace("http", "mobula") if is_remote else str(head.directory)
        with mobula.init(address, runtime_env={field: branch if field == "working_dir" else [branch]}):
            group.start("member", *head.join_arguments(), "--resource", "b=1")
            nested = mobula.remote(lambda: mobula.get(read.options(resources={"b": 1}).remote()))
            refs = [read.options(resources={name: 1}).remote() for name in "ba"]
            assert mobula.get([*refs, nested.remote()]) == [1, 1, 1]


def test_another_node_gets_the_archive_without_what_a_task_has_written(binary: str, branch: str) -> None:
    @mobula.remote(resources={"a": 1})
    def litter() -> None:
        Path("settings.py").write_text("COMMIT = 'changed'")
        with socket.socket(socket.AF_UNIX) as listener:
            listener.bind("app.sock")

    mobula.shutdown()
    with nodes(binary) as group:
        head = group.start("head", "up", "--listen", "127.0.0.1", "--resource", "a=1")
        group.start("member", *head.join_arguments(), "--resource", "b=1")
        with mobula.init(str(head.directory), runtime_env={"working_dir": branch}):
            mobula.get(litter.remote())
            assert [task.name for task in list_tasks()] == ["litter"]
            assert mobula.get(mobula.remote(resources={"b": 1})(lambda: __import__("settings").COMMIT).remote()) == 1


def test_a_node_downloads_the_archive_if_the_copy_is_gone(binary: str, branch: str) -> None:
    mobula.shutdown()
    with nodes(binary) as group:
        head = group.start("head", "up", "--listen", "127.0.0.1")
        group.start("member", *head.join_arguments(), "--resource", "b=1")
        with mobula.init(str(head.directory), runtime_env={"working_dir": branch}):
            (copy,) = head.directory.glob("runtime/*/main.zip")
            shutil.rmtree(copy.parent)
            assert mobula.get(mobula.remote(resources={"b": 1})(lambda: __import__("settings").COMMIT).remote()) == 2
