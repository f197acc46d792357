"""Configuration files and the commands."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
import requests
import yaml
from support.eventually import eventually

import mobula
from mobula import serve
from mobula.serve import _api, _logins, _manifest
from mobula.serve.__main__ import _parse
from mobula.serve._deploy import deploy_config
from mobula.serve.exceptions import RayServeException

BUILT_BY_RAY = Path(__file__).with_name("built_by_ray.yaml")
SHOP = """
import os
from ray import serve

MODEL = os.environ.get("SHOP_MODEL", "toy")

@serve.deployment(num_replicas="auto")
class Stock:
    pass

@serve.deployment(user_config={"price": 1}, ray_actor_options={"num_cpus": 0.5,
    "runtime_env": {"env_vars": {"SHOP_THREADS": "2"}}})
class Shop:
    def __init__(self, stock):
        self.calls = 0

    def reconfigure(self, config):
        self.price, self.calls = config["price"], self.calls + 1

    def __call__(self):
        return {"pid": os.getpid(), "model": MODEL, "threads": os.environ["SHOP_THREADS"], "price": self.price,
            "calls": self.calls}

app = Shop.bind(Stock.bind())
"""
WORD = "from ray import serve\napp = serve.deployment(lambda: {!r}, name='Word').bind()\n"


@pytest.fixture
def command(binary, tmp_path, monkeypatch):
    monkeypatch.setenv("MOBULA_PYTHON", sys.executable)
    monkeypatch.setenv("PYTHONDONTWRITEBYTECODE", "1")
    monkeypatch.chdir(tmp_path)
    Path("code").mkdir()
    Path("code/shop.py").write_text(SHOP)
    Path("code/word.py").write_text(WORD.format("one"))
    yield lambda *words: subprocess.check_output([binary, "serve", *words], text=True)
    mobula.shutdown()


def test_a_file_is_declarative(command, monkeypatch):
    monkeypatch.setenv("MOBULA_RAY", "1")
    address = mobula.init(num_cpus=4)["address"]
    config = yaml.safe_load(BUILT_BY_RAY.read_text())
    (shop,) = config["applications"]
    shop["runtime_env"] = {
        "working_dir": "code",
        "env_vars": {"SHOP_MODEL": "production", "SHOP_DB": "postgres://me:s3cret@db/shop"},
    }
    config["applications"].append(
        {"name": "word", "route_prefix": "/word", "import_path": "word:app", "runtime_env": {"working_dir": "code"}}
    )
    deploy_config(config)
    url = serve.connect().root_url
    first = requests.get(url).json()
    assert first == {"pid": first["pid"], "model": "production", "threads": "2", "price": 1, "calls": 1}
    shown = command("config", "--address", address)
    assert (
        "s3cret" not in shown and list(yaml.safe_load_all(shown.replace("***", "me:s3cret"))) == config["applications"]
    )

    deployed = serve.status().applications["app1"]
    del config["applications"][1]
    deploy_config(config)
    assert (serve.status().applications, requests.get(f"{url}/word").json()) == ({"app1": deployed}, first)

    shop["deployments"][1] |= {"user_config": {"price": 2}, "num_replicas": 2}
    deploy_config(config)
    eventually(lambda: requests.get(url).json() == {**first, "price": 2, "calls": 2})

    for mistake, text in [
        ({"applications": [{**shop, "import_path": "nowhere:app"}]}, "no module nowhere"),
        ({**config, "proxy_location": "HeadOnly"}, "location is 'EveryNode', not 'HeadOnly'"),
    ]:
        with pytest.raises(RayServeException, match=text):
            deploy_config(mistake)
    assert _api.call("entries") == {"app1": shop}

    shop["runtime_env"]["env_vars"]["SHOP_MODEL"] = "larger"
    deploy_config({**config, "target_capacity": 50})
    assert requests.get(url).json()["model"] == "larger"
    assert serve.status().applications["app1"].deployments["Shop"].replica_states == {"RUNNING": 1}


def test_arguments_of_a_builder_may_follow_options(capsys):
    assert _parse(["run", "shop:build", "size=3", "--port", "0", "rule=a=b"]).arguments == [
        ("size", "3"),
        ("rule", "a=b"),
    ]
    for words in (
        ["run", "shop:build", "--colour=red"],
        ["run", "shop:build", "--port", "0", "size"],
        ["status", "size=3"],
    ):
        with pytest.raises(SystemExit):
            _parse(words)
        # The version of argparse decides whether a word after an option reaches the parser of key=value.
        error = capsys.readouterr().err.partition(": error: ")[2]
        assert error.startswith((f"unrecognized arguments: {words[-1]}", "argument key=value: "))
        assert words[-1] in error


def test_build_writes_what_ray_writes(command):
    command("build", "shop:app", "--app-dir", "code", "-o", "serve.yaml")
    (ours,), (rays,) = (_manifest.read(os.fspath(path))["applications"] for path in ("serve.yaml", BUILT_BY_RAY))
    scaling = ours["deployments"][0]["autoscaling_config"]
    ours["deployments"][0]["autoscaling_config"] = {
        name: scaling[name] for name in rays["deployments"][0]["autoscaling_config"]
    }
    assert ours == rays


@pytest.mark.long
def test_start_and_run_without_blocking_leave_serve_running(command, monkeypatch):
    monkeypatch.setenv("MOBULA_ADDRESS", mobula.init(num_cpus=2)["address"])
    url = command("start", "--http-port", "0").split()[-1]
    command("run", "word:app", "--working-dir", "code", "--non-blocking")
    assert requests.get(url).text == "one"
    assert json.loads(command("status", "--name", "default"))["status"] == "RUNNING"
    command("shutdown", "-y")
    assert serve.status() == serve.schema.ServeStatus()


@pytest.mark.long
def test_reload_serves_the_changed_code_and_survives_a_mistake(command, binary):
    def save(text, name="word.py"):
        Path("new").write_text(text)
        os.replace("new", Path("code", name))

    save("two", "word.txt")
    words = [binary, "serve", "run", "word:app", "--app-dir", "code", "--reload", "--port", "0"]
    with subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        try:
            url = next(line for line in process.stdout if "is ready" in line).split()[-1]
            save("app = (")
            next(line for line in process.stdout if "SyntaxError" in line)
            assert requests.get(url).text == "one"
            save("TEXT = open('code/word.txt').read()\n" + WORD.replace("{!r}", "TEXT"))
            next(line for line in process.stdout if "is ready" in line)
            assert requests.get(url).text == "two"
            save("three", "word.txt")
            next(line for line in process.stdout if "is ready" in line)
            assert requests.get(url).text == "three"
        finally:
            process.terminate()
            process.communicate()


def with_deployment(**options):
    return {"applications": [{"import_path": "a:b", "deployments": [{"name": "D", **options}]}]}


@pytest.mark.parametrize(
    ("config", "text"),
    [
        ({"grpc_options": {"grpc_servicer_functions": ["a.b"]}}, "no gRPC proxy"),
        ({"grpc_options": {"prot": 1}}, "no option 'prot'"),
        ({"http_options": {"ssl_ca_certs": "ca.pem"}}, "does not support the option 'ssl_ca_certs'"),
        ({"tracing_config": {"enabled": True}}, "does not support the option 'tracing_config'"),
        ({"proxy_location": "Everywhere"}, "must be one of"),
        ({"target_capacity": 101}, "percentage"),
        ({"logging_config": {"additional_log_standard_attrs": ["colour"]}}, "cannot have 'colour'"),
        ({"applications": [{"import_path": "a:b", "port": 1}]}, "belongs in http_options"),
        ({"applications": [{"import_path": "a:b", "external_scaler_enabled": True}]}, "does not support"),
        ({"applications": [{"import_path": "a:b", "runtime_env": {"env": {}}}]}, "no field 'env'"),
        (with_deployment(max_surge_percent=0), "does not support the option 'max_surge_percent'"),
        (with_deployment(request_router_config={"request_router_class": "my:Router"}), "least busy"),
        (with_deployment(route_prefix="/x"), "option of the application"),
        (with_deployment(replicas=2), "no option 'replicas'"),
    ],
)
def test_an_option_that_cannot_be_honoured_is_refused(config, text):
    with pytest.raises((TypeError, ValueError), match=text):
        _manifest.parse_manifest({"applications": [], **config})


def test_options_that_switch_nothing_on_are_accepted():
    config = with_deployment(
        gang_scheduling_config=None, request_router_config={"request_routing_stats_period_s": 10.0}
    )
    config["applications"][0] |= {"external_scaler_enabled": False, "autoscaling_policy": None}
    (entry,) = _manifest.parse_manifest(
        {**config, "controller_options": None, "http_options": {"ssl_keyfile_password": None}}
    ).entries()
    assert entry.deployments == [{"name": "D"}]


def test_the_output_of_config_is_deployed_with_the_logins_that_it_hides(command, capfd):
    address = mobula.init(num_cpus=2)["address"]
    Path("code/db.py").write_text(
        "import os\nfrom mobula import serve\napp = serve.deployment(lambda: os.environ['DB'], name='Db').bind()\n"
    )
    environment = {"working_dir": "code", "env_vars": {"DB": "postgres://me:s3cret@db/shop"}}
    entry = {"import_path": "db:app", "runtime_env": environment}
    deploy_config({"http_options": {"port": 0}, "applications": [entry]})
    url = serve.connect().root_url

    shown = yaml.safe_load(command("config", "--address", address))
    assert shown["runtime_env"]["env_vars"] == {"DB": "postgres://***@db/shop"}
    Path("again.yaml").write_text(yaml.safe_dump({"applications": [shown]}))
    command("deploy", "again.yaml", "--address", address)
    assert _api.call("entries") == {"default": entry}
    assert requests.get(url).text == "postgres://me:s3cret@db/shop"
    assert "***" not in capfd.readouterr().err

    Path("again.yaml").write_text(Path("again.yaml").read_text().replace("@db/", "@other/"))
    command("deploy", "again.yaml", "--address", address)
    assert "s3cret" not in json.dumps(_api.call("entries"))
    assert "application 'default' has a URI with ***" in capfd.readouterr().err


def test_each_hidden_login_is_restored_at_its_own_place():
    reader = {"name": "reader", "args": ["pg://reader:1@db", "https://host/model?signature=2"]}
    writer = {"name": "writer", "args": ["pg://writer:3@db"]}
    assert _logins.restore(_logins.hide([writer, reader]), [reader, writer]) == [writer, reader]
    renamed = _logins.hide([{**writer, "name": "other"}])
    assert _logins.restore(renamed, [writer]) == renamed
