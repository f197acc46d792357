from __future__ import annotations

import hashlib
import json
import os
import socket
import subprocess
import sys
import textwrap

import pytest
from conformance.waiting import alive
from support.eventually import SECONDS, eventually

from mobula._gen import session_pb2 as pb
from mobula._program.node import StartError, _await_ready, _launch, find_binary, read_token, start_node
from mobula._session import takeover
from mobula._session.session import Session

SECRET = bytes(range(32))
PROOF = hashlib.sha256(SECRET).hexdigest()


def message(**fields):
    body = {
        "version": 1,
        "kind": "worker",
        "secret": SECRET.hex(),
        "node": "0b" * 16,
        "job": "0c" * 16,
        "worker": "0a" * 16,
        **fields,
    }
    data = json.dumps(body).encode()
    return len(data).to_bytes(4, "big") + data


@pytest.fixture
def ends():
    ours, theirs = socket.socketpair()
    ours.settimeout(60)
    yield ours, theirs
    ours.close()


def inherit(ends, data, kind="worker", proof=PROOF):
    ours, theirs = ends
    ours.sendall(data)
    return takeover.inherit(theirs.detach(), kind, proof)


def test_no_variables_is_no_role(monkeypatch):
    for name in takeover.VARIABLES:
        monkeypatch.delenv(name, raising=False)
    assert takeover.take() is None


def test_a_role_is_read_from_its_descriptor_and_leaves_the_environment(monkeypatch, ends):
    ours, theirs = ends
    ours.sendall(message(isolated=True, settings={"a": "b"}))
    for name, value in zip(takeover.VARIABLES, ("worker", str(theirs.detach()), PROOF), strict=True):
        monkeypatch.setenv(name, value)
    role = takeover.take()
    assert role is not None
    assert (role.kind, role.secret, role.node, role.job, role.worker) == (
        "worker",
        SECRET,
        b"\x0b" * 16,
        b"\x0c" * 16,
        b"\x0a" * 16,
    )
    assert role.isolated
    assert role.settings == {"a": "b"}
    assert not any(name in os.environ for name in takeover.VARIABLES)
    assert not os.get_inheritable(role.connection.fileno())
    role.ready()
    assert ours.recv(10) == b"\x01"
    role.connection.close()


@pytest.mark.parametrize("missing", [0, 1, 2])
def test_a_role_of_which_a_part_is_missing_is_an_error(monkeypatch, missing):
    for i, (name, value) in enumerate(zip(takeover.VARIABLES, ("worker", "3", PROOF), strict=True)):
        if i != missing:
            monkeypatch.setenv(name, value)
    with pytest.raises(takeover.TakeoverError, match="all or none"):
        takeover.take()


@pytest.mark.parametrize("fd", ["0", "-1", "x", "999999"])
def test_a_descriptor_that_was_not_inherited_is_an_error(monkeypatch, fd):
    for name, value in zip(takeover.VARIABLES, ("worker", fd, PROOF), strict=True):
        monkeypatch.setenv(name, value)
    with pytest.raises(takeover.TakeoverError, match="MOBULA_ROLE_FD"):
        takeover.take()


def test_a_descriptor_of_someone_else_is_written_nothing_to(ends):
    with pytest.raises(takeover.TakeoverError, match="secret"):
        inherit(ends, message(secret="00" * 32))
    assert ends[0].recv(10) == b""


@pytest.mark.parametrize(("fields", "text"), [({"version": 2}, "version 2"), ({"kind": "node"}, "node")])
def test_a_role_that_does_not_fit_is_refused_with_its_reason(ends, fields, text):
    with pytest.raises(takeover.TakeoverError, match=text):
        inherit(ends, message(**fields))
    answer = ends[0].recv(1000)
    assert answer[:1] == b"\x02"
    assert text in answer[5:].decode()
    assert int.from_bytes(answer[1:5], "big") == len(answer) - 5


@pytest.mark.parametrize("data", [b"\xff\xff\xff\xff", b"\0\0\0\x02{}", b"\0\0\0\x03xyz"])
def test_a_broken_message_is_an_error(ends, data):
    with pytest.raises(takeover.TakeoverError):
        inherit(ends, data)


def test_a_starter_that_is_gone_is_an_error(ends):
    ours, theirs = ends
    ours.close()
    with pytest.raises(takeover.TakeoverError):
        takeover.inherit(theirs.detach(), "worker", PROOF)


def test_fail_ends_the_process_with_its_reason_and_status_3():
    code = "from mobula._session import takeover; takeover.fail(ValueError('because')); print('not reached')"
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, timeout=60)
    assert (done.returncode, done.stdout, done.stderr) == (3, "", "mobula: because\n")


def test_the_end_of_a_group_leader_is_the_end_of_its_group():
    code = textwrap.dedent("""
        import os, subprocess, sys
        from mobula._session import takeover
        child = subprocess.Popen(["sleep", "600"], stdout=subprocess.DEVNULL)
        print(child.pid, flush=True)
        takeover.end_group(0)
    """)
    done = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True, timeout=60, start_new_session=True
    )
    assert done.returncode == -9
    eventually(lambda: not alive(int(done.stdout)), "the exit of the child")


# --- starting ---------------------------------------------------------------------------------------------------------


def script(tmp_path, text):
    path = tmp_path / "mobula"
    path.write_text(f"#!{sys.executable}\nimport os\n{text}\n")
    path.chmod(0o700)
    return str(path)


def test_the_binary_is_that_of_the_variable_or_of_the_path(monkeypatch, tmp_path):
    path = script(tmp_path, "")
    monkeypatch.setenv("MOBULA_BINARY", path)
    assert find_binary() == path
    monkeypatch.setenv("MOBULA_BINARY", str(tmp_path / "none"))
    with pytest.raises(StartError, match="MOBULA_BINARY"):
        find_binary()


def test_without_a_binary_the_error_says_what_to_do(monkeypatch, tmp_path):
    monkeypatch.delenv("MOBULA_BINARY", raising=False)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(sys.modules[find_binary.__module__], "__file__", str(tmp_path / "_program" / "x.py"))
    with pytest.raises(StartError, match=r"run `pip install \./clients/python` in a clone"):
        find_binary()
    (tmp_path / "mobula").write_text("#!python\n")  # the console script of this package, which would run itself
    (tmp_path / "mobula").chmod(0o700)
    with pytest.raises(StartError, match="MOBULA_BINARY"):
        find_binary()


@pytest.mark.parametrize(
    ("text", "match"),
    [
        ("raise SystemExit(7)", "exit status 7"),
        ('os.write(int(os.environ["MOBULA_ROLE_FD"]), b"\\2\\0\\0\\0\\3why")', "why"),
    ],
)
def test_a_node_that_does_not_start_says_why_and_leaves_nothing(monkeypatch, tmp_path, text, match):
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    binary = script(tmp_path, text)
    with pytest.raises(StartError, match=match):
        start_node(binary, {})
    assert [p.name for p in tmp_path.iterdir()] == ["mobula"]


def test_a_binary_that_is_missing_is_a_start_error(tmp_path):
    with pytest.raises(StartError, match="none"):
        start_node(str(tmp_path / "none"), {})


def test_an_embedded_node_starts_serves_its_driver_and_ends_with_it(binary):
    connection, node = start_node(binary, {"CPUs": 3})
    hello = pb.Hello(role=pb.ROLE_DRIVER, owns_node=True, program="test", worker_args=[sys.executable])
    try:
        session = Session(connection, hello)
        assert session.node_pid == node.pid
        assert session.queries.ask(pb.Query(resources=pb.ResourcesQuery()), 60).total["CPU"] == 30_000
        assert os.path.isdir(node.directory)
        session.close()
    finally:
        connection.close()
        node.stop()
    assert node.poll() == 0
    assert not os.path.exists(node.directory)


@pytest.mark.parametrize("moment", ["before ready", "with ready unread", "after ready"])
def test_an_embedded_node_stops_quietly_if_its_driver_leaves_before_the_session(binary, capfd, moment):
    connection, node = _launch(binary, {"CPUs": 1}, False, {})
    try:
        with connection:
            if moment == "with ready unread":
                connection.recv(1, socket.MSG_PEEK)
            elif moment == "after ready":
                _await_ready(connection)
        status = node.process.wait(SECONDS)
        assert (status, capfd.readouterr().err, os.path.exists(node.directory)) == (0, "", False)
    finally:
        node.stop()


def test_the_token_of_a_node_is_its_drivers_secret(tmp_path):
    (tmp_path / "token").write_text("ab" * 32 + "\n")
    assert read_token(str(tmp_path)) == b"\xab" * 32
