"""The addresses, ports and variables that a process reads are valid on another node.

Each node has its own registry, as on separate machines. A driver that is started beside the member must therefore
connect to the member.
"""

from __future__ import annotations

import os
import subprocess
import sys
import urllib.request
from collections.abc import Iterator

import pytest
from support.nodes import Node, nodes

import mobula
from mobula._program import cluster as node_table
from mobula.util import state

DRIVER = "import mobula, sys; print(mobula.init(*sys.argv[1:])['node_id'])"


@pytest.fixture(scope="module")
def cluster(binary: str) -> Iterator[tuple[Node, Node]]:
    with nodes(binary) as group:
        env = {"XDG_STATE_HOME": str(group.directory / "a"), "RAY_MAX_LIMIT_FROM_API_SERVER": "20000"}
        head = group.start("head", "up", "--listen=127.0.0.2", "--metrics-port=0", "--resource=head=1", env=env)
        env = {"XDG_STATE_HOME": str(group.directory / "b")}
        member = group.start(
            "member", *head.join_arguments(), "--listen=127.0.0.3", "--metrics-port=0", "--resource=member=1", env=env
        )
        with mobula.init(str(head.directory)):
            yield head, member


def on(node: str, function, *arguments, **runtime_env):
    return mobula.get(
        mobula.remote(num_cpus=0, resources={node: 0.1}, runtime_env=runtime_env)(function).remote(*arguments),
        timeout=60,
    )


def node_of_a_new_driver(*address: str) -> str:
    return subprocess.check_output([sys.executable, "-c", DRIVER, *address], text=True, timeout=60).strip()


def test_every_process_has_the_same_address_of_the_cluster(cluster: tuple[Node, Node]) -> None:
    head, member = cluster
    address = mobula.get_runtime_context().gcs_address
    assert address == head.join_arguments()[1]
    assert on("member", lambda: mobula.get_runtime_context().gcs_address) == address
    assert on("member", node_of_a_new_driver, address) == member.id
    assert on("member", lambda: len(state.list_nodes(address=address))) == 2
    assert on("member", lambda: mobula.get_runtime_context().worker.node.get_session_dir_path()) == str(
        member.directory
    )
    assert f"[{address}]" in head.must("submit", "--", "sh", "-c", 'echo "[$RAY_ADDRESS]"')


def test_init_returns_that_address(cluster: tuple[Node, Node]) -> None:
    assert mobula.init(ignore_reinit_error=True)["address"] == cluster[0].join_arguments()[1]


@pytest.mark.long
def test_a_remote_driver_has_that_address_too(cluster: tuple[Node, Node]) -> None:
    head, _ = cluster
    env = os.environ | {"MOBULA_ADDRESS": head.url.replace("http", "mobula"), "RAY_AUTH_TOKEN": head.token}
    program = "import mobula; print(mobula.get_runtime_context().gcs_address)"
    assert (
        subprocess.check_output([sys.executable, "-c", program], env=env, text=True, timeout=60).strip()
        == head.join_arguments()[1]
    )


@pytest.mark.long
def test_the_whole_environment_of_a_worker_is_valid_on_another_node(cluster: tuple[Node, Node]) -> None:
    head, member = cluster
    copied = on("head", lambda: dict(os.environ), env_vars={"FIRST": "1"}, py_executable=sys.executable)
    del copied["XDG_STATE_HOME"]  # It stands for the machine.
    copied |= {"MOBULA_ADDRESS": str(head.directory), "RAY_ADDRESS": f"unix:{head.directory}/node.sock", "SECOND": "2"}

    def look():
        return dict(os.environ), mobula.get_runtime_context().runtime_env, node_of_a_new_driver()

    variables, runtime_env, node = on("member", look, env_vars=copied)
    assert node == member.id
    assert variables["FIRST"] == "1" and runtime_env["env_vars"]["SECOND"] == "2" and "py_executable" not in runtime_env
    assert variables["MOBULA_PROCESS"] != copied["MOBULA_PROCESS"]
    assert not [
        name
        for name, value in variables.items()
        if name.startswith(("MOBULA", "RAY")) and value.count(f"{head.directory}/")
    ]
    assert str(head.directory) not in variables.values()


def test_the_node_table_is_the_same_on_every_node(cluster: tuple[Node, Node]) -> None:
    table = mobula.nodes()
    assert table == mobula.nodes() == on("member", lambda: mobula.nodes())
    for node in cluster:
        (row,) = (row for row in table if row["NodeID"] == node.id)
        assert row["NodeManagerAddress"] == on(node.directory.name, lambda: mobula.util.get_node_ip_address())
        assert row["MetricsExportPort"] == int((node.directory / "metrics" / "port").read_text())
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(
            f"http://127.0.0.1:{row['MetricsExportPort']}/metrics"
        ) as answer:
            assert answer.status == 200


@pytest.mark.usefixtures("cluster")
def test_the_node_table_has_all_pages(monkeypatch: pytest.MonkeyPatch) -> None:
    ask = node_table.ask_state

    def one_row(method, request):
        second, request.page_token = bool(request.page_token), b""
        page = ask(method, request)
        del page.nodes[0 if second else 1]
        page.next_page_token = b"" if second else b"second"
        return page

    monkeypatch.setattr(node_table, "ask_state", one_row)
    assert len(mobula.nodes()) == 2


@pytest.mark.usefixtures("cluster")
@pytest.mark.parametrize(("flag", "host"), [("true", "127.0.0.2"), ("false", "127.0.0.1")])
def test_a_dashboard_on_all_addresses_has_the_host_of_its_node(tmp_path, flag: str, host: str) -> None:
    from mobula._program import dashboard

    (tmp_path / "dashboard.json").write_text(f'{{"url": "http://127.0.0.1:80", "allAddresses": {flag}}}')
    assert dashboard.address(str(tmp_path)) == f"{host}:80"


@pytest.mark.long
def test_the_variable_of_a_node_or_of_the_caller_raises_the_limit_of_listings(
    cluster: tuple[Node, Node], monkeypatch: pytest.MonkeyPatch
) -> None:
    assert on("member", lambda: len(state.list_nodes(limit=20_000))) == 2
    for node in cluster:
        assert [node.call("GET", f"/api/v0/nodes?limit={limit}")[0] for limit in (20_000, 20_001)] == [200, 400]
    monkeypatch.setenv("RAY_MAX_LIMIT_FROM_API_SERVER", "many")
    with pytest.raises(ValueError, match=r"between 1 and 20000, not 20001\. RAY_MAX_LIMIT_FROM_API_SERVER"):
        state.list_nodes(limit=20_001)
    monkeypatch.setenv("RAY_MAX_LIMIT_FROM_API_SERVER", "40000")
    refs = [mobula.put(i) for i in range(10_100)]
    assert {row.object_id for row in state.list_objects(limit=40_000)} >= {ref.hex() for ref in refs}
    assert state.summarize_objects()["cluster"]["total_objects"] >= len(refs)
