"""Whole programs, the command, several nodes, and processes that die."""

import json
import os
import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest
import requests
from serving import children, connect, held, new_events
from support.eventually import eventually

import mobula
from mobula import serve
from mobula.serve.exceptions import RayServeException
from mobula.util import state

APP = """
from ray import serve

@serve.deployment
class Say:
    def __init__(self, text):
        self.text = text

    def __call__(self):
        import words
        return words.FIRST + self.text

def build(args):
    return Say.bind(args["text"])
"""


@pytest.fixture(autouse=True)
def _alone_in_a_folder(binary, tmp_path, monkeypatch):
    monkeypatch.setenv("MOBULA_PYTHON", sys.executable)
    monkeypatch.chdir(tmp_path)
    yield
    mobula.shutdown()


def write_app(folder):
    Path(folder).mkdir()
    Path(folder, "app.py").write_text(APP)
    Path(folder, "words.py").write_text(f"FIRST = {folder!r}")


def is_closed(url):
    try:
        connect(url).close()
    except ConnectionError:
        return True
    return False


@pytest.mark.quick_cases("serve_14_hello", "serve_18_constructor_raises")
@pytest.mark.parametrize(
    "program", sorted((Path(__file__).parents[1] / "acceptance").glob("serve_*.py")), ids=lambda path: path.stem
)
def test_a_program_written_for_ray_runs(program):
    subprocess.run([sys.executable, "-m", "mobula.ray", program], check=True)


@pytest.mark.quick_cases("15")
@pytest.mark.parametrize("sent", [signal.SIGINT, signal.SIGTERM, signal.SIGKILL])
def test_run_serves_until_a_signal(binary, sent):
    write_app("a")
    command = [binary, "serve", "run", "app:build", "text=!", "--app-dir", "a", "--port", "0"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            url = process.stdout.readline().split()[-1]
            assert requests.get(url).text == "a!"
        finally:
            process.send_signal(sent)
    assert process.returncode == (-sent if sent == signal.SIGKILL else 0)
    eventually(lambda: is_closed(url))


def test_the_command_names_what_is_wrong(binary):
    Path("bad.yaml").write_text("applications: [{import_path: 'a:b', colour: red}]")
    for target, text in [
        ("nowhere:app", "no module nowhere"),
        ("os:sep", "an application is needed"),
        ("bad.yaml", "no option 'colour'"),
    ]:
        done = subprocess.run([binary, "serve", "run", target], capture_output=True, text=True, check=False)
        assert (done.returncode, text in done.stderr, "Traceback" in done.stderr) == (1, True, False), done.stderr


@pytest.mark.long
def test_applications_outlive_their_programs_and_keep_their_modules_when_the_proxy_dies(binary):
    address = mobula.init(num_cpus=4)["address"]

    def command(*words):
        return subprocess.check_output([binary, "serve", *words, "--address", address], text=True)

    write_app("a")
    write_app("b")
    entry = {
        "name": "b",
        "import_path": "app:build",
        "route_prefix": "/b",
        "args": {"text": "2"},
        "deployments": [{"name": "Say", "num_replicas": 2}],
    }
    Path("b.yaml").write_text(json.dumps({"applications": [entry]}))
    url = command("deploy", "app:build", "text=1", "--app-dir", "a", "--port", "0").split()[-1]
    command("deploy", "b.yaml", "--app-dir", "b")
    assert json.loads(command("status"))["applications"]["b"]["deployments"]["Say"]["replica_states"] == {"RUNNING": 2}
    (parent,) = [actor.pid for actor in state.list_actors() if actor.class_name == "ServeProxy"]
    (proxy,) = children(parent)
    os.kill(proxy, signal.SIGKILL)
    eventually(lambda: proxy not in children(parent))
    assert [requests.get(url).text, requests.get(f"{url}b").text, serve.get_app_handle("b").remote().result()] == [
        "a1",
        "b2",
        "b2",
    ]
    command("shutdown")
    assert is_closed(url)
    eventually(lambda: all(actor.state == "DEAD" for actor in state.list_actors()))


def test_serve_starts_again_after_a_port_was_taken_a_shutdown_and_the_death_of_the_controller():
    mobula.init(num_cpus=2)
    app = serve.deployment(lambda: "here", health_check_period_s=0.5).bind()
    with (
        socket.create_server(("127.0.0.1", 0)) as taken,
        pytest.raises(RayServeException, match="cannot listen on port"),
    ):
        serve.run(app, port=taken.getsockname()[1])
    with pytest.raises(RayServeException, match="certificate"):
        serve.start(http_options={"port": 0, "ssl_certfile": "none.pem", "ssl_keyfile": "none.pem"})
    assert serve.start(proxy_location="Disabled").root_url is None
    with pytest.raises(RayServeException, match="without TLS"):
        serve.start(http_options={"port": 0, "ssl_certfile": "none.pem", "ssl_keyfile": "none.pem"})
    with pytest.warns(UserWarning, match="is already running"):
        handle = serve.run(app, port=0)
    serve.shutdown()
    serve.run(app, port=0)
    assert handle.remote().result() == "here"
    url = serve.connect().root_url
    mobula.kill(mobula.get_actor("SERVE_CONTROLLER_ACTOR", "serve"))
    assert (requests.get(url).text, handle.remote().result()) == ("here", "here")
    serve.shutdown()  # by a new controller
    eventually(lambda: is_closed(url) and all(actor.state == "DEAD" for actor in state.list_actors()))


def test_requests_time_out_and_calls_end_with_the_session():
    mobula.init(num_cpus=2)
    url = serve.start(http_options={"port": 0, "request_timeout_s": 0.1}).root_url
    handle = serve.run(held(new_events(), max_ongoing_requests=1))
    calls = [handle.remote(), handle.remote()]
    assert requests.get(url).status_code == 408
    mobula.shutdown()
    for call in calls:
        with pytest.raises((RayServeException, mobula.exceptions.RayError)):
            call.result()
    assert not mobula.is_initialized()


@pytest.mark.short_lease
def test_replicas_spread_over_nodes_and_move_when_one_is_lost(cluster):
    cluster.add_node(num_cpus=0)
    doomed = cluster.add_node(num_cpus=1)
    cluster.add_node(num_cpus=1)
    mobula.init(address=cluster.address)
    cluster.wait_for_nodes()
    url = serve.start("HeadOnly", {"port": 0}).root_url

    @serve.deployment(num_replicas=2)
    async def where(request):
        yield mobula.get_runtime_context().get_node_id()
        for _ in range(40):
            yield " "
        yield await request.body()

    def nodes():
        answers = [requests.post(url, data="x" * 200_000).text.split() for _ in range(8)]
        return {node for node, *rest in answers if rest == ["x" * 200_000]}

    serve.run(where.bind())
    before = nodes()
    assert len(before) == 2
    serve.run(where.bind())  # without room for a third replica
    cluster.remove_node(doomed, allow_graceful=False)
    cluster.add_node(num_cpus=1)
    eventually(lambda: len(nodes() | before) == 3)
