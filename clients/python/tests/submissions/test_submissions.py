"""Submissions on real nodes, through Mobula's own client, the commands, and plain HTTP."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import functools
import io
import json
import os
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import zipfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from support.eventually import SECONDS, eventually
from support.nodes import Node, environment, nodes
from support.submissions import client_of, finish, first_line, is_gone, output_of

from mobula.job_submission import JobErrorType, JobStatus, JobSubmissionClient, JobType

ROOT = Path(__file__).resolve().parents[4]
SECRET = "the secret of the cluster"
FOREVER = "sleep 1000"


@pytest.fixture(scope="module")
def cluster(binary: str) -> Iterator[tuple[Node, Node]]:
    """A head, and a member with the resource "far", a label and a GPU. Both serve the HTTP port."""
    with nodes(binary) as group:
        head = group.start(
            "head", "up", "--listen", "127.0.0.1", "--gpus", "0", env={"RAY_AUTH_TOKEN": SECRET, "OF_THE_NODE": "yes"}
        )
        member = group.start(
            "member", *head.join_arguments(), "--resource", "far=1", "--labels", "zone=b", "--gpus", "1"
        )
        yield head, member


@pytest.fixture
def head(cluster: tuple[Node, Node]) -> Node:
    return cluster[0]


@pytest.fixture
def client(head: Node) -> JobSubmissionClient:
    return client_of(head)


def write(directory: Path, files: dict[str, str]) -> Path:
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)
    return directory


def zipped(files: dict[str, str]) -> bytes:
    content = io.BytesIO()
    with zipfile.ZipFile(content, "w") as archive:
        for name, text in files.items():
            archive.writestr(name, text)
    return content.getvalue()


# --- running ----------------------------------------------------------------------------------------------------------


def test_a_failed_command_has_its_exit_code_and_its_last_ten_lines(client: JobSubmissionClient) -> None:
    submission = client.submit_job(entrypoint="seq 11; echo oh >&2; exit 7", metadata={"owner": "me"})
    details = finish(client, submission)
    assert (details.status, details.driver_exit_code, details.error_type) == (
        JobStatus.FAILED,
        7,
        JobErrorType.JOB_ENTRYPOINT_COMMAND_ERROR,
    )
    assert (details.message or "").splitlines()[1:] == [*map(str, range(3, 12)), "oh"]
    assert (details.type, details.metadata, details.job_id) == (JobType.SUBMISSION, {"owner": "me"}, None)
    assert details.start_time and details.end_time and details.start_time <= details.end_time
    assert client.get_job_logs(submission).splitlines() == [*map(str, range(1, 12)), "oh"]
    assert client.stop_job(submission) is False


def test_an_entrypoint_has_the_environment_of_the_node_and_a_token_of_its_own(
    client: JobSubmissionClient, head: Node
) -> None:
    entrypoint = f'echo "$OF_THE_NODE $MINE ${{GOMAXPROCS-unset}} $(pwd -P) $RAY_AUTH_TOKEN"; {FOREVER}'
    submission = client.submit_job(entrypoint=entrypoint, runtime_env={"env_vars": {"MINE": "${OF_THE_NODE}!"}})
    *seen, token = first_line(client, submission).split(" ", 4)
    assert seen == ["yes", "yes!", os.environ.get("GOMAXPROCS", "unset"), str(head.directory.parent)]
    assert token not in (SECRET, head.token)
    assert head.call("GET", "/api/jobs/", token=token)[0] == 200
    client.stop_job(submission)
    finish(client, submission)
    assert head.call("GET", "/api/jobs/", token=token)[0] == 403


RAY_PROGRAM = """
import os, pathlib, time
import ray, beside, shared, single
from ray.job_submission import JobSubmissionClient

ray.init(runtime_env={"env_vars": {"OF_INIT": "init"}})

@ray.remote(resources={"far": 1})
def look():
    print("printed by a task")
    data = pathlib.Path("data.txt").read_text()
    return os.environ["STAGE"], os.environ["OF_INIT"], data, beside.NAME, shared.NAME, single.NAME, os.getcwd()

result, client = ray.get(look.remote()), JobSubmissionClient()
# The output of another node may arrive after the result.
while "printed by a task" not in client.get_job_logs("program"):
    time.sleep(0.02)
print("result", *result)
print("driver", ray.get_runtime_context().get_job_id(), os.getpid(), *sorted(set(os.listdir()) - {"__pycache__"}))
"""


@pytest.mark.long
def test_the_runtime_environment_reaches_a_ray_program_and_its_tasks_on_another_node(
    cluster: tuple[Node, Node], tmp_path: Path
) -> None:
    head, member = cluster
    client = client_of(head)
    work = {
        "main.py": RAY_PROGRAM,
        "data.txt": "data",
        "beside.py": "NAME = 'beside'",
        ".gitignore": "*.log",
        "old.log": "",
        "large.bin": "",
    }
    write(tmp_path, {"shared/__init__.py": "NAME = 'shared'", "single.py": "NAME = 'single'"})
    runtime_env = {
        "working_dir": str(write(tmp_path / "work", work)),
        "py_modules": [str(tmp_path / "shared"), str(tmp_path / "single.py")],
        "excludes": ["*.bin"],
        "env_vars": {"STAGE": "test"},
    }
    log = output_of(client, "python main.py", runtime_env=runtime_env, submission_id="program")
    assert f"result test init data beside shared single {member.directory}/" in log
    job, pid, *files = log.partition("driver ")[2].splitlines()[0].split()
    assert files == [".gitignore", "beside.py", "data.txt", "main.py"]
    details = client.get_job_info(job)
    assert details.driver_info is not None
    assert (details.submission_id, details.driver_info.pid, details.driver_info.node_ip_address) == (
        "program",
        pid,
        "127.0.0.1",
    )
    assert [row.type for row in client.list_jobs() if row.job_id == job] == [JobType.SUBMISSION]
    assert not list((head.directory / "runtime" / ".submissions").glob("*/work"))


CONFLICT = """
import os, mobula
try:
    mobula.init(runtime_env={"env_vars": {"A": "init"}})
except ValueError as e:
    print(e)
os.environ["RAY_OVERRIDE_JOB_RUNTIME_ENV"] = "1"
mobula.init(runtime_env={"env_vars": {"A": "init"}})
print(dict(mobula.get_runtime_context().runtime_env["env_vars"]))
"""


def test_init_may_not_set_what_the_submission_has_set_unless_it_overrides(client: JobSubmissionClient) -> None:
    log = output_of(client, f"python -c {shlex.quote(CONFLICT)}", runtime_env={"env_vars": {"A": "job", "B": "job"}})
    assert "both set env_vars['A']" in log
    assert "{'A': 'init', 'B': 'job'}" in log


def test_the_state_api_shows_a_jobs_submission_and_environment(client: JobSubmissionClient) -> None:
    program = """import time, mobula; from mobula.util import state
mobula.init()
while not (job := state.get_job(mobula.get_runtime_context().get_job_id())).submission_id:
    time.sleep(0.05)  # The supervisor has not recorded the driver yet.
print("row", job.type, job.submission_id, job.runtime_env["env_vars"]["STAGE"])
print("task", mobula.get(mobula.remote(lambda id: state.get_job(id).runtime_env).remote(job.job_id)))"""
    client.submit_job(
        entrypoint=shlex.join(["python", "-c", program]), submission_id="row", runtime_env={"env_vars": {"STAGE": "a"}}
    )
    finish(client, "row")
    assert "row SUBMISSION row a\ntask None" in client.get_job_logs("row")


def test_a_plain_driver_is_listed_and_has_no_log(client: JobSubmissionClient, head: Node) -> None:
    program = "import mobula; mobula.init(); print(mobula.get_runtime_context().get_job_id())"
    job = subprocess.check_output(
        [sys.executable, "-c", program], env=environment(MOBULA_ADDRESS=str(head.directory)), text=True
    ).strip()
    output_of(client, "true")
    assert finish(client, job).status == JobStatus.SUCCEEDED
    drivers = [row for row in client.list_jobs() if row.type == JobType.DRIVER]
    assert job in [row.job_id for row in drivers]
    assert head.binary not in [row.entrypoint for row in drivers], "the jobs of the supervisors are left out"
    assert [
        head.call(method, f"/api/jobs/{job}{path}")[0]
        for method, path in [("GET", "/logs"), ("POST", "/stop"), ("DELETE", "")]
    ] == [400] * 3


@pytest.mark.long
def test_submissions_start_by_priority_and_then_by_arrival(cluster: tuple[Node, Node], tmp_path: Path) -> None:
    head = cluster[0]
    client = client_of(cluster[0])
    order = tmp_path / "order"
    submit = functools.partial(client.submit_job, entrypoint_resources={"far": 1})
    holder = submit(entrypoint=f"echo started; {FOREVER}", priority=-9)
    first_line(client, holder)
    for name, priority in {"qa": None, "qb": -1, "qc": 0, "qd": 5, "qe": 9, "qf": None}.items():
        submit(entrypoint=f"echo {name}:$MOBULA_PRIORITY >>{order}", submission_id=name, priority=priority)
    flags = ["--no-wait", "--submission-id=qg", "--priority=5", '--entrypoint-resources={"far": 1}']
    head.must("submit", *flags, "--", "sh", "-c", f"echo qg:$MOBULA_PRIORITY >>{order}")
    ahead = "It has priority -1, and waits behind qe (priority 9), qd (priority 5), qg (priority 5), and 3 more."
    for node in cluster:
        assert ahead in node.must("explain", "--submission", "qb")
        assert [d.submission_id for d in client_of(node).list_jobs() if ahead in (d.message or "")] == ["qb"]
        assert "is next" in node.must("submission", "status", "qe")
    assert output_of(client, "echo other demand", entrypoint_num_cpus=1, priority=-9) == "other demand\n"
    assert client.get_job_status(holder) == JobStatus.RUNNING
    for stopped in ("qe", holder):
        client.stop_job(stopped)
        assert finish(client, stopped).status == JobStatus.STOPPED
    finish(client, "qb")
    assert order.read_text().split() == ["qd:5", "qg:5", "qa:0", "qc:0", "qf:0", "qb:-1"]


@pytest.mark.long
def test_priority_also_orders_submissions_with_different_demands(client: JobSubmissionClient, head: Node) -> None:
    submit = functools.partial(
        client.submit_job, entrypoint=f"echo started; {FOREVER}", entrypoint_label_selector={"zone": "!b"}
    )
    holder = submit(entrypoint_num_cpus=1)
    first_line(client, holder)
    low = submit(entrypoint_num_cpus=0.6)
    high = submit(entrypoint_num_cpus=0.7, priority=1)
    eventually(lambda: head.must("list", "actors").upper().count("PENDING") == 2, "two waiting supervisors")
    # Lower work may start while higher work waits for its worker (docs/reference/fair-shares.md).
    eventually(lambda: not head.query("status")["workers"].get("starting"), "the start of their workers")
    for running, following in ((holder, high), (high, low)):
        client.stop_job(running)
        first_line(client, following)
    client.stop_job(low)
    finish(client, low)


@pytest.mark.parametrize("priority", ["10", "-10", "high", "1.5", ""])
def test_an_invalid_priority_is_refused(head: Node, priority: str) -> None:
    status, text = head.call(
        "POST", "/api/jobs/", {"entrypoint": "true", "metadata": {"mobula.dev/priority": priority}}
    )
    assert status == 400 and "an integer from -9 to 9" in text


@pytest.mark.long
def test_an_entrypoint_runs_where_its_resources_are_and_holds_them(cluster: tuple[Node, Node], tmp_path: Path) -> None:
    head, member = cluster
    client = client_of(head)
    write(tmp_path, {"run.sh": f'#!/bin/sh\necho "$CUDA_VISIBLE_DEVICES $MOBULA_ADDRESS $(wc -c <large)"; {FOREVER}'})
    (tmp_path / "run.sh").chmod(0o700)
    (tmp_path / "large").write_bytes(os.urandom(500_000))
    holder = client.submit_job(entrypoint="./run.sh", runtime_env={"working_dir": str(tmp_path)}, entrypoint_num_gpus=1)
    gpu, *seen = first_line(client, holder).split(" ")
    assert gpu and seen == [str(member.directory), "500000"]
    stopped, waiting = (client.submit_job(entrypoint="echo ran", entrypoint_num_gpus=1) for _ in range(2))
    entrypoint = (
        f"echo $MOBULA_ADDRESS $RAY_API_SERVER_ADDRESS; {shlex.quote(head.binary)} ray job status {holder} >/dev/null"
    )
    assert output_of(client, entrypoint, entrypoint_label_selector={"zone": "b"}) == f"{member.directory} {head.url}\n"
    assert [client.get_job_status(s) for s in (stopped, waiting)] == [JobStatus.PENDING] * 2
    assert client.stop_job(stopped) is True
    assert (finish(client, stopped).status, client.get_job_logs(stopped)) == (JobStatus.STOPPED, "")
    client.stop_job(holder)
    assert finish(client, waiting).status == JobStatus.SUCCEEDED


@pytest.mark.parametrize("launcher", ["setsid", "env"])
def test_a_stop_signals_all_processes_and_kills_those_that_ignore_it(launcher: str, cluster: tuple[Node, Node]) -> None:
    owner, other = map(client_of, cluster)
    polite = owner.submit_job(
        entrypoint="""sh -c 'trap "echo cleaned up; exit 0" INT; echo ready; while :; do sleep 0.1; done'; exit 0""",
        runtime_env={"env_vars": {"RAY_JOB_STOP_SIGNAL": "SIGINT", "RAY_JOB_STOP_WAIT_TIME_S": "600"}},
    )
    stubborn = owner.submit_job(
        entrypoint=f"trap '' TERM; ({launcher} {FOREVER} & echo $! $$); {FOREVER}",
        runtime_env={"env_vars": {"RAY_JOB_STOP_WAIT_TIME_S": "0.1"}},
    )
    pids = first_line(other, stubborn).split()
    assert first_line(other, polite) == "ready"
    assert other.stop_job(polite) and other.stop_job(stubborn)
    assert [finish(other, s).status for s in (polite, stubborn)] == [JobStatus.STOPPED] * 2
    assert "cleaned up" in other.get_job_logs(polite)
    assert other.get_job_info(stubborn).driver_exit_code == -signal.SIGKILL
    assert all(map(is_gone, pids))


@pytest.mark.parametrize("launcher", ["setsid", "env"])
def test_what_an_entrypoint_leaves_running_is_killed(launcher: str, client: JobSubmissionClient) -> None:
    assert is_gone(output_of(client, f"{launcher} {FOREVER} & echo $!").strip())


def test_a_submission_fails_when_its_supervisor_is_killed(client: JobSubmissionClient) -> None:
    submission = client.submit_job(entrypoint=f"echo $PPID $$; {FOREVER}")
    supervisor, shell = first_line(client, submission).split()
    os.kill(int(supervisor), signal.SIGKILL)
    assert finish(client, submission).error_type == JobErrorType.JOB_SUPERVISOR_ACTOR_DIED
    eventually(lambda: is_gone(shell), "the death of the entrypoint")


def test_a_deleted_submission_frees_its_id_and_leaves_no_log_to_the_next(client: JobSubmissionClient) -> None:
    client.submit_job(entrypoint=f"echo first; {FOREVER}", submission_id="api")
    assert first_line(client, "api") == "first"
    with pytest.raises(RuntimeError, match=r"status code 500: .*Please use a different submission_id"):
        client.submit_job(entrypoint="true", submission_id="api")
    with pytest.raises(RuntimeError, match="status code 500"):
        client.delete_job("api")
    client.stop_job("api")
    finish(client, "api")
    assert client.delete_job("api") is True
    with pytest.raises(RuntimeError, match="status code 404"):
        client.get_job_info("api")
    assert output_of(client, "echo second", submission_id="api") == "second\n"


# --- logs -------------------------------------------------------------------------------------------------------------


@contextlib.contextmanager
def tail(node: Node, submission: str) -> Iterator[io.BufferedReader]:
    """Opens the WebSocket of a log, and yields what follows the handshake."""
    host, port = node.url.removeprefix("http://").split(":")
    with socket.create_connection((host, int(port)), SECONDS) as connection, connection.makefile("rb") as stream:
        key = base64.b64encode(os.urandom(16)).decode()
        upgrade = f"Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: {key}"
        request = (
            f"GET /api/jobs/{submission}/logs/tail HTTP/1.1\r\nHost: {host}\r\nAuthorization: Bearer {node.token}\r\n"
            f"{upgrade}\r\n\r\n"
        )
        connection.sendall(request.encode())
        assert b" 101 " in stream.readline()
        while stream.readline().strip():
            pass
        yield stream


def read_messages(stream: io.BufferedReader) -> tuple[list[str], int]:
    """Returns the text messages of a WebSocket, and its close code."""
    messages: list[str] = []
    while True:
        kind, length = stream.read(2)
        payload = stream.read(int.from_bytes(stream.read(2 if length == 126 else 8)) if length >= 126 else length)
        if kind == 0x88:
            return messages, int.from_bytes(payload[:2])
        if kind != 0x89:  # a ping
            assert kind == 0x81
            messages.append(payload.decode())


def test_every_way_to_read_a_log_gives_the_same_text_whatever_its_bytes(
    client: JobSubmissionClient, head: Node
) -> None:
    program = r"import sys; sys.stdout.buffer.write(b'a\xffb\n' + '\u20ac'.encode() * 200_000 + b'\nend \xe2\x82')"
    submission = client.submit_job(entrypoint=f"python -S -c {shlex.quote(program)}")
    expected = "a\ufffdb\n" + "\u20ac" * 200_000 + "\nend \ufffd"
    with tail(head, submission) as stream:
        messages, code = read_messages(stream)
        assert client.get_job_status(submission) == JobStatus.SUCCEEDED
    assert code == 1000 and max(len(message.encode()) for message in messages) <= 32 << 10

    async def follow() -> str:
        return "".join([text async for text in client.tail_job_logs(submission)])

    assert [
        "".join(messages) == expected,
        client.get_job_logs(submission) == expected,
        asyncio.run(follow()) == expected,
    ] == [True] * 3


@pytest.mark.long
def test_a_client_that_never_reads_holds_up_nothing_and_a_long_log_keeps_its_end(
    client: JobSubmissionClient, head: Node, tmp_path: Path
) -> None:
    os.mkfifo(tmp_path / "go")
    submission = client.submit_job(entrypoint=f"cat {tmp_path}/go; yes {'x' * 999} | head -n 18000; echo the end")
    with tail(head, submission):
        (tmp_path / "go").write_text("")
        assert finish(client, submission).status == JobStatus.SUCCEEDED
        log = client.get_job_logs(submission)
    assert (
        "bytes of the log were dropped" in log[:100] and log[-8:] == "the end\n" and 8_000_000 < len(log) < 17_000_000
    )


# --- bad input --------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("body", "status", "words"),
    [
        (b'{"entrypoint": ', 400, "JSON is not valid"),
        (b"null", 400, "entrypoint"),
        ({"entrypoint": "true", "surprise": 1}, 400, "surprise"),
        ({"entrypoint": "true", "metadata": {"a": 1}}, 400, "metadata"),
        ({"entrypoint": "true", "submission_id": "../up"}, 400, "submission id"),
        ({"entrypoint": "true", "runtime_env": {"working_dir": "/etc"}}, 400, "upload a local directory"),
        ({"entrypoint": "true", "runtime_env": {"workingdir": "gcs://a.zip"}}, 400, "did you mean working_dir"),
        ({"entrypoint": "true", "entrypoint_label_selector": {"zone": "in(a"}}, 400, "entrypoint_label_selector"),
        ({"entrypoint": "x" * 100_000}, 413, "larger than 64 KiB"),
        ({"entrypoint": "true", "runtime_env": {"pip": [">" * 200_000]}}, 413, "larger than 768 KiB"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_a_bad_submission_is_refused(head: Node, body: Any, status: int, words: str) -> None:
    answer = head.call("POST", "/api/jobs/", body)
    assert answer[0] == status and words in answer[1]


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_the_client_reads_a_token_that_was_saved_on_windows(
    head: Node, encoding: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "token").write_text(head.token + "\r\n", encoding=encoding)
    for name in ("RAY_AUTH_TOKEN", "RAY_AUTH_MODE", "http_proxy", "HTTP_PROXY"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("RAY_AUTH_TOKEN_PATH", str(tmp_path / "token"))
    assert isinstance(JobSubmissionClient(head.url).list_jobs(), list)


def test_a_bad_path_is_refused(head: Node) -> None:
    paths = [
        "/api/jobs/a%2Fb",
        "/api/jobs/..%2F..%2Ftoken/logs",
        "/api/packages/gcs/..%2Ftoken.zip",
        "/api/jobs/no",
        "/api/jobs/no/logs/tail",
    ]
    assert [head.call("GET", path)[0] for path in paths] == [400, 400, 400, 404, 404]


def test_a_bad_package_is_refused_and_not_kept(client: JobSubmissionClient, head: Node) -> None:
    path = "/api/packages/gcs/bad.zip"
    for content, words in [(b"not an archive", "zip file"), (zipped({"../outside": ""}), "points outside its folder")]:
        answer = head.call("PUT", path, content)
        assert answer[0] == 400 and words in answer[1]
    with contextlib.closing(head.connect()) as connection:
        connection.request(
            "PUT", path, headers={"Authorization": f"Bearer {head.token}", "Content-Length": str((100 << 20) + 1)}
        )
        assert connection.getresponse().status == 413
    assert head.call("GET", path)[0] == 404
    details = finish(client, client.submit_job(entrypoint="true", runtime_env={"working_dir": "gcs://bad.zip"}))
    assert details.error_type == JobErrorType.RUNTIME_ENV_SETUP_FAILURE and "bad.zip is missing" in (
        details.message or ""
    )


@pytest.mark.long
def test_an_upload_without_a_length_is_cut_off_at_the_limit(head: Node) -> None:
    path = "/api/packages/gcs/endless.zip"
    with contextlib.closing(head.connect()) as connection:
        connection.request(
            "PUT", path, iter([bytes(1 << 20)] * 100 + [b"x"]), {"Authorization": f"Bearer {head.token}"}
        )
        assert connection.getresponse().status == 413
    assert head.call("GET", path)[0] == 404


def test_a_reader_sees_no_values_of_variables_and_cannot_submit(client: JobSubmissionClient, head: Node) -> None:
    output_of(client, "true", runtime_env={"env_vars": {"PASSWORD": "sesame"}}, submission_id="private")
    reader = json.loads((head.directory / "dashboard.json").read_text())["readToken"]
    for path in ("/api/jobs", "/api/jobs/private"):
        assert "sesame" in head.call("GET", path)[1]
        status, text = head.call("GET", path, token=reader)
        assert status == 200 and "PASSWORD" in text and "sesame" not in text
    writes = [
        ("POST", "/api/jobs/"),
        ("POST", "/api/jobs/private/stop"),
        ("DELETE", "/api/jobs/private"),
        ("PUT", "/api/packages/gcs/a.zip"),
    ]
    assert [head.call(method, path, {"entrypoint": "true"}, token=reader)[0] for method, path in writes] == [403] * 4


# --- commands ---------------------------------------------------------------------------------------------------------


def test_submit_uploads_the_directory_passes_the_words_unchanged_and_exits_with_the_code(
    head: Node, tmp_path: Path
) -> None:
    write(
        tmp_path,
        {
            "run.sh": "#!/bin/sh\nprintf '%s\\n' \"$@\" $A $B $(ls); exit 5",
            "env.yaml": "env_vars: {A: a}\nexcludes: ['*.yaml']",
        },
    )
    (tmp_path / "run.sh").chmod(0o700)
    words = ["two words", "$HOME", "a && b", "it's", "", "--no-wait"]
    flags = ["--working-dir", ".", "--runtime-env", "env.yaml", "--env", "B=b", "--submission-id", "words"]
    done = head.run("submit", *flags, "--", "./run.sh", *words, cwd=tmp_path)
    assert (done.returncode, done.stdout.splitlines()) == (5, [*words, "a", "b", "run.sh"]), done.stderr
    assert json.loads(head.run("submission", "status", "--json", "words").stdout)["driver_exit_code"] == 5
    assert ["words", "FAILED", "5"] in [row.split()[:3] for row in head.run("submission", "list").stdout.splitlines()]
    assert head.run("submit", "--", "sh", "-c", "kill -KILL 0").returncode == 137
    assert head.run("submit", "--metadata-json", "{", "--", "true").returncode == 2


def test_a_submission_outlives_the_command_that_submitted_it(head: Node) -> None:
    command = [
        head.binary,
        "submit",
        "--address",
        head.url,
        "--submission-id",
        "left",
        "--",
        "sh",
        "-c",
        f"echo $$; {FOREVER}",
    ]
    with subprocess.Popen(
        command, env=environment(RAY_AUTH_TOKEN=head.token), stdout=subprocess.PIPE, text=True
    ) as process:
        assert process.stdout is not None
        pid = process.stdout.readline().strip()
        process.kill()
    assert (head.run("submission", "logs", "left").stdout, is_gone(pid)) == (f"{pid}\n", False)
    assert "STOPPED" in head.run("submission", "stop", "left").stdout
    assert is_gone(pid)
    assert [
        head.run("submission", *words, "left").returncode for words in (["logs", "-f"], ["delete"], ["status"])
    ] == [1, 0, 1]


@pytest.mark.long
def test_ray_job_has_the_output_and_the_exit_codes_of_ray(head: Node) -> None:
    def expect(code: int, words: str, *arguments: str) -> None:
        done = head.run("ray", "job", *arguments)
        assert done.returncode == code and words in done.stdout + done.stderr, done

    expect(1, "does not exist", "status", "bad")
    expect(
        1,
        "Job 'bad' submitted successfully",
        "submit",
        "--submission-id=bad",
        "--entrypoint-num-cpus",
        "1.000000",
        "--",
        "a && b",
    )
    expect(0, "Job 'bad' failed", "status", "bad")
    expect(0, "not found", "logs", "-f", "bad")
    expect(0, "Job 'bad' deleted successfully", "delete", "bad")
    expect(0, "Job 'good' succeeded", "submit", "--submission-id", "good", "--", "true")
    expect(0, "submitted successfully", "submit", "--no-wait", "--submission-id", "long", "--", *FOREVER.split())
    expect(0, "Job 'long' was stopped", "stop", "long")
    expect(0, '"submission_id": "long"', "list")
    stops_itself = f"{shlex.quote(head.binary)} ray job stop --no-wait stopped; {FOREVER}"
    expect(0, "Job 'stopped' was stopped", "submit", "--submission-id", "stopped", "--", "sh", "-c", stops_itself)


# --- other languages and packages -------------------------------------------------------------------------------------


@pytest.mark.long(ci=True)
def test_the_runtime_environment_reaches_the_tasks_of_a_go_program(cluster: tuple[Node, Node], tmp_path: Path) -> None:
    head, member = cluster
    subprocess.run(
        ["go", "build", "-ldflags=-s -w", "-o", tmp_path / "program", "./tests/submitted"], cwd=ROOT, check=True
    )
    work = write(tmp_path / "work", {"data.txt": "data"})
    done = head.run(
        "submit",
        "--working-dir",
        str(work),
        "--env",
        "STAGE=test",
        "--submission-id",
        "go",
        "--",
        str(tmp_path / "program"),
    )
    assert done.stdout.startswith(f"test data {member.directory}/"), done
    assert client_of(head).get_job_info("go").job_id


NODE_PROGRAM = """
import { readFileSync } from "node:fs";
import { get, init, remote, shutdown } from "mobula";

export const look = remote("look", () => `${process.env.STAGE} ${readFileSync("data.txt")}`);
await init();
console.log(await get(look.options({ resources: { far: 1 } }).remote()));
await shutdown();
"""


@pytest.mark.long(ci=True)
def test_the_runtime_environment_reaches_the_tasks_of_a_typescript_program(
    client: JobSubmissionClient, tmp_path: Path
) -> None:
    package = ROOT / "clients" / "typescript"
    if shutil.which("node") is None or not (package / "dist" / "worker" / "index.js").exists():
        pytest.skip("there is no Node.js, or the npm package is not built: make typescript")
    runtime_env = {
        "working_dir": str(write(tmp_path, {"main.mjs": NODE_PROGRAM, "data.txt": "data"})),
        "env_vars": {"STAGE": "test"},
    }
    entrypoint = f"mkdir node_modules && ln -s {shlex.quote(str(package))} node_modules/mobula && node main.mjs"
    assert "test data\n" in output_of(client, entrypoint, runtime_env=runtime_env, submission_id="node")
    assert client.get_job_info("node").job_id


def wheel(directory: Path, name: str) -> str:
    info = f"{name}-1.0.dist-info"
    files = {
        f"{name}.py": f"NAME = {name!r}",
        f"{info}/METADATA": f"Metadata-Version: 2.1\nName: {name}\nVersion: 1.0\n",
        f"{info}/WHEEL": "Wheel-Version: 1.0\nGenerator: test\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
        f"{info}/RECORD": "",
    }
    path = directory / f"{name}-1.0-py3-none-any.whl"
    path.write_bytes(zipped(files))
    return str(path)


PACKAGES_PROGRAM = """
import sys, mobula, installed, wheeled

@mobula.remote(resources={"far": 1})
def look():
    import installed, wheeled
    return installed.NAME, wheeled.NAME, sys.prefix

print("result", *mobula.get(look.remote()))
print("driver", sys.prefix)
"""


@pytest.mark.long
def test_packages_are_installed_for_the_entrypoint_and_for_its_tasks(
    cluster: tuple[Node, Node], tmp_path: Path
) -> None:
    head, member = cluster
    client = client_of(head)
    # too long for a variable, like a list with hashes
    skipped = [f"absent{i} ; sys_platform == '{'x' * 7000}'" for i in range(100)]
    pip = {"packages": [*skipped, wheel(tmp_path, "installed")], "pip_install_options": ["--no-index"]}
    project = tmp_path / "project"
    (project / "project.egg-info").mkdir(parents=True)  # An editable installation leaves it there.
    (project / "project.egg-info/PKG-INFO").write_text("Metadata-Version: 2.1\nName: project\nVersion: 1\n")
    log = output_of(
        client,
        f"python -c {shlex.quote(PACKAGES_PROGRAM)}",
        runtime_env={"pip": pip, "py_modules": [wheel(tmp_path, "wheeled")], "working_dir": str(project)},
    )
    same_environment = log.partition("driver ")[2].split()[0].replace(str(head.directory), str(member.directory))
    assert (
        same_environment.startswith(f"{member.directory}-cache/")
        and f"result installed wheeled {same_environment}\n" in log
    )
    details = finish(client, client.submit_job(entrypoint="true", runtime_env={"pip": {**pip, "packages": ["absent"]}}))
    assert details.error_type == JobErrorType.RUNTIME_ENV_SETUP_FAILURE and "absent" in (details.message or "")


DETACHED_PROGRAM = """
import os, mobula

@mobula.remote(max_restarts=1)
class Keeper:
    def read(self):
        return open("data.txt").read()
    def ask(self):
        read = mobula.remote(lambda: open("data.txt").read())
        return mobula.get(read.options(runtime_env={"env_vars": {"NEW": "1"}}).remote())

mobula.init(namespace="kept")
mobula.get(Keeper.options(name="keeper", lifetime="detached").remote().read.remote())
"""


@pytest.mark.long
def test_a_detached_actor_keeps_the_working_directory_after_the_submission(
    client: JobSubmissionClient, tmp_path: Path
) -> None:
    output_of(
        client,
        "python main.py",
        runtime_env={"working_dir": str(write(tmp_path, {"main.py": DETACHED_PROGRAM, "data.txt": "data"}))},
    )
    program = (
        "import mobula; a = mobula.get_actor('keeper', namespace='kept'); print(mobula.get(a.ask.remote())); "
        "mobula.kill(a)"
    )
    assert output_of(client, f"python -c {shlex.quote(program)}") == "data\n"


# --- lost nodes -------------------------------------------------------------------------------------------------------


def test_records_survive_a_restart_and_what_was_running_has_failed(binary: str) -> None:
    with nodes(binary) as group:
        node = group.start("node", "up", env={"RAY_JOB_START_TIMEOUT_SECONDS": "0.1"})
        impossible = client_of(node).submit_job(entrypoint="true", entrypoint_resources={"absent": 1})
        assert finish(client_of(node), impossible).error_type == JobErrorType.JOB_SUPERVISOR_ACTOR_START_TIMEOUT
        node.kill()
        node = group.start("node", "up")
        for halt in (Node.kill, Node.stop):
            running = client_of(node).submit_job(entrypoint=f"echo $$; {FOREVER}")
            pid = first_line(client_of(node), running)
            halt(node)
            eventually(functools.partial(is_gone, pid), "the death of the entrypoint")
            node = group.start("node", "up")
            details = client_of(node).get_job_info(running)
            assert (details.status, details.error_type) == (JobStatus.FAILED, JobErrorType.JOB_SUPERVISOR_ACTOR_DIED)
            assert first_line(client_of(node), running) == pid
        assert client_of(node).get_job_info(impossible).error_type == JobErrorType.JOB_SUPERVISOR_ACTOR_START_TIMEOUT


@pytest.mark.long
@pytest.mark.short_lease
def test_submissions_survive_the_loss_of_a_server_unless_it_has_run_them(binary: str, tmp_path: Path) -> None:
    with nodes(binary) as group:
        first = group.start("a", "up", "--listen", "127.0.0.1", "--resource", "a=1")
        second, _ = (group.start(name, *first.join_arguments(), "--control") for name in "bc")
        eventually(lambda: first.run("controlplane", "servers").stdout.count("voting") == 3, "three voters")
        doomed = client_of(first)
        client = client_of(second)
        output_of(doomed, "true", submission_id="earlier")
        accepted = doomed.submit_job(entrypoint=f"echo started; {FOREVER}")
        placed = client.submit_job(entrypoint=f"echo started; {FOREVER}", entrypoint_resources={"a": 1})
        os.mkfifo(tmp_path / "go")
        survivor = client.submit_job(entrypoint=f"echo started; cat {tmp_path}/go")
        assert [first_line(client, s) for s in (accepted, placed, survivor)] == ["started"] * 3
        first.kill()
        (tmp_path / "go").write_text("finished")
        assert [finish(client, s).status for s in ("earlier", survivor)] == [JobStatus.SUCCEEDED] * 2
        assert [finish(client, s).error_type for s in (accepted, placed)] == [
            JobErrorType.JOB_SUPERVISOR_ACTOR_DIED
        ] * 2
        assert client.get_job_logs(placed) == "started\n"
        assert "The log is gone" in client.get_job_logs(accepted)
        assert output_of(client, "echo later") == "later\n"
