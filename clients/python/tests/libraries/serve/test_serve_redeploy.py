"""What a second deployment replaces and keeps, and what a refused one leaves behind."""

import logging
import os
import subprocess
import sys
import threading

import pytest
import requests
from serving import replicas
from support.eventually import eventually

import mobula
from mobula import serve
from mobula._session.process import session
from mobula.serve import _manifest, _store
from mobula.serve._deploy import deploy_config
from mobula.serve.exceptions import DeployError, RayServeException

pytestmark = pytest.mark.usefixtures("url")

APP = """
import asyncio
import logging
import os
import mobula
from mobula import serve

mobula.init()
MARK = asyncio.run(asyncio.sleep(0, "!"))

@serve.deployment
class Say:
    def __init__(self):
        from texts import first
        self.word = first.WORD

    def reconfigure(self, suffix):
        self.word += suffix

    def __call__(self):
        return [self.word + MARK, os.getpid()]

    def log_level(self):
        return logging.getLogger("mobula.serve").level

app = Say.bind()
"""


@pytest.fixture
def code(tmp_path):
    (tmp_path / "say.py").write_text(APP)
    (tmp_path / "texts").mkdir()
    (tmp_path / "texts" / "first.py").write_text("from .second import WORD")
    (tmp_path / "texts" / "second.py").write_text("WORD = 'one'")
    return tmp_path


def stored_keys():
    return _store._value_keys()


def test_a_change_of_a_module_that_only_the_constructor_imports_is_served(url, code):
    in_place = {"working_dir": f"file://{code}", "config": {"setup_timeout_seconds": 900}}
    config = {"applications": [{"import_path": "say:app", "runtime_env": in_place}]}
    deploy_config(config)
    assert requests.get(url).json()[0] == "one!"
    (code / "texts" / "second.py").write_text("WORD = 'another'")
    deploy_config(config)
    assert requests.get(url).json()[0] == "another!"


def test_a_change_of_a_file_inside_its_working_dir_keeps_the_replicas(url, code):
    def deploy(**options):
        config = {
            "applications": [{"import_path": "say:app", "runtime_env": {"working_dir": os.fspath(code)}, **options}]
        }
        (code / "serve.yaml").write_text(_manifest.to_yaml(config))
        deploy_config(config, path=os.fspath(code / "serve.yaml"))

    deploy(route_prefix=None)
    _, pid = serve.get_app_handle("default").remote().result()
    deploy(deployments=[{"name": "Say", "user_config": "s"}])
    assert requests.get(url).json() == ["ones!", pid]


def test_options_that_are_removed_from_a_file_stop_applying(url, code):
    entry = {"import_path": "say:app", "runtime_env": {"working_dir": os.fspath(code)}}
    configured = {**entry, "deployments": [{"name": "Say", "user_config": "s"}]}
    deploy_config({"applications": [configured], "logging_config": {"log_level": "DEBUG"}})
    handle = serve.get_app_handle("default")
    first = handle.remote().result()
    assert (first[0], handle.log_level.remote().result()) == ("ones!", logging.DEBUG)
    deploy_config({"applications": [configured]})
    assert (handle.remote().result(), handle.log_level.remote().result()) == (first, logging.INFO)
    deploy_config({"applications": [entry]})
    assert requests.get(url).json()[0] == "one!"


def test_a_new_target_capacity_is_in_force_when_the_deployment_returns():
    serve.run(serve.deployment(lambda: None, name="Nothing", num_replicas=2).bind())
    for capacity, running in ((50, 1), (None, 2)):
        deploy_config({"applications": [], "target_capacity": capacity})
        assert replicas("Nothing") == {"RUNNING": running}


def test_the_placement_groups_of_another_program_are_removed(url):
    program = f"""
import mobula
from mobula import serve
mobula.init({session().address!r})
serve.run(serve.deployment(lambda: "theirs", name="Say", placement_group_bundles=[{{"CPU": 4}}]).bind())
"""
    subprocess.run([sys.executable, "-c", program], check=True)
    assert requests.get(url).text == "theirs"
    serve.run(serve.deployment(lambda: "ours", name="Say", placement_group_bundles=[{"CPU": 4}]).bind())
    assert requests.get(url).text == "ours"
    serve.delete("default")
    eventually(lambda: mobula.available_resources().get("CPU") == 4)


def test_a_snapshot_has_the_same_digest_on_every_node():
    def digest(node, content):
        return _manifest._digest(
            [{"working_dir": f"file:///{node}/runtime/{content * 32}"}, {f"/{node}/runtime/{content * 32}/app.py": ""}]
        )

    assert digest("head", "a") == digest("member", "a") != digest("head", "b")


def test_a_failed_import_names_its_application_and_leaves_no_keys(code):
    (code / "bad.py").write_text("int('many')")
    entries = [{"name": name, "route_prefix": f"/{name}", "import_path": f"{name}:app"} for name in ("bad", "say")]
    with pytest.raises(DeployError, match=r"(?s)application 'bad' could not be imported.*bad\.py.*ValueError"):
        deploy_config(
            {"applications": [entry | {"runtime_env": {"working_dir": os.fspath(code)}} for entry in entries]}
        )
    eventually(lambda: not stored_keys())


def test_an_argument_that_cannot_be_pickled_leaves_no_keys():
    holder = serve.deployment(type("Holder", (), {}))
    targets = [
        serve.RunTarget(holder.bind(), "a", "/a"),
        serve.RunTarget(holder.bind(holder.bind(), threading.Lock()), "b", "/b"),
    ]
    with pytest.raises(TypeError, match="cannot be sent"):
        serve.run_many(targets)
    eventually(lambda: not stored_keys())


def test_a_value_for_which_the_control_plane_has_no_room_stays_in_the_object_store(monkeypatch):
    put = _store._put

    def refuse_second_pieces(key, value):
        if key.endswith("/1"):
            raise RayServeException("the keys are full")
        put(key, value)

    monkeypatch.setattr(_store, "_put", refuse_second_pieces)
    with pytest.warns(UserWarning, match="the keys are full"):
        stored = _store.StoredValue.of(bytes(1 << 20), "The model")
    assert stored.load() == bytes(1 << 20)
    stored.delete()
    eventually(lambda: not stored_keys())
