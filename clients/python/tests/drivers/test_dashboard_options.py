"""``init`` serves a dashboard and records its job when it is asked to."""

from __future__ import annotations

import http.client
import json
import re
import socket
from pathlib import Path
from typing import Any

import pytest
from support.nodes import nodes

import mobula

pytestmark = pytest.mark.needs("local driver")


def post(address: str, path: str, body: object, cookie: str = "") -> tuple[Any, str]:
    """Returns the response of the dashboard, and the cookie that it sets."""
    connection = http.client.HTTPConnection(address, timeout=60)
    try:
        connection.request("POST", path, json.dumps(body), {"Content-Type": "application/json", "Cookie": cookie})
        response = connection.getresponse()
        return json.load(response), response.getheader("Set-Cookie", "").partition(";")[0]
    finally:
        connection.close()


def fail() -> None:
    print("<b>last words</b>")
    raise ValueError("<script>no luck</script>")


def test_a_program_gets_a_dashboard_and_leaves_a_record(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        env = {"env_vars": {"PASSWORD": "open sesame"}}
        with mobula.init(
            "local", num_cpus=1, include_dashboard=True, dashboard_port=port, history_dir=tmp_path, runtime_env=env
        ) as context:
            printed = capsys.readouterr().err
            assert f"Port {port} is taken" in printed
            [(address, code)] = re.findall(r"http://(\S+)/#code=(\S+)", printed)
            assert context.dashboard_url == context["webui_url"] == address != f"127.0.0.1:{port}"

            failed = mobula.remote(runtime_env={"env_vars": {"OTHER": "open sesame too"}})(fail).remote()
            with pytest.raises(ValueError, match="no luck"):
                mobula.get(failed, timeout=60)
            assert post(address, "/api/rpc/ListRuntimeEnvs", {})[0]["code"] == "unauthenticated"
            _, cookie = post(address, "/api/login", {"code": code})
            shown = json.dumps(
                [post(address, f"/api/rpc/{method}", {}, cookie)[0] for method in ("ListRuntimeEnvs", "ListTasks")]
            )
            assert "PASSWORD" in shown and "OTHER" in shown and "sesame" not in shown

    [record] = tmp_path.iterdir()
    text = record.read_text()
    header = json.loads(text.partition("\n")[0])
    assert header["complete"] and header["notes"] == [] and header["info"]["record"]["status"] == "JOB_STATUS_SUCCEEDED"
    assert "<script>no luck</script>" in text and "sesame" not in text


def test_a_running_node_keeps_its_own_dashboard(
    binary: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with nodes(binary) as group:
        node = group.start("node", "up")
        [address] = re.findall(r"Dashboard: +http://(\S+)", node.log())
        with mobula.init(str(node.directory), include_dashboard=True, dashboard_port=1) as context:
            assert context.dashboard_url == address
            assert f"mobula dashboard --address {node.directory}" in capsys.readouterr().err
        with pytest.raises(ValueError, match="mobula up --history-dir"):
            mobula.init(str(node.directory), history_dir=tmp_path)
        node.down()


def test_a_wrong_port_is_refused() -> None:
    with pytest.raises(ValueError, match="dashboard_port is 70000"):
        mobula.init("local", dashboard_port=70000)
    assert not mobula.is_initialized()
