"""The plugins of RAY_RUNTIME_ENV_PLUGINS apply their own fields of a runtime environment."""

import json
import os

import pytest

import mobula
from mobula.exceptions import RuntimeEnvSetupError

PLUGINS = """
from ray._private.runtime_env.plugin import RuntimeEnvPlugin

class Weights(RuntimeEnvPlugin):
    name = "weights"

    @staticmethod
    def validate(runtime_env):
        if not runtime_env["weights"].startswith("/"):
            raise ValueError("weights must be an absolute path")

    def get_uris(self, runtime_env):
        return [runtime_env["weights"]]

    async def create(self, uri, runtime_env, context, logger):
        with open(uri + "/downloads", "a") as file:
            file.write("once")

    def modify_context(self, uris, runtime_env, context, logger):
        context.command_prefix += ["cd", uris[0], "&&"]
        context.env_vars["ORDER"] = context.env_vars.get("ORDER", "") + " weights"

class Site(RuntimeEnvPlugin):
    name = "site"

    def modify_context(self, uris, runtime_env, context, logger):
        context.env_vars["ORDER"] = context.env_vars.get("ORDER", "") + " site"
"""


@pytest.fixture(autouse=True)
def session(binary, tmp_path, monkeypatch):
    (tmp_path / "site_plugins.py").write_text(PLUGINS)
    listed = [{"class": "site_plugins.Weights"}, {"class": "site_plugins.Site", "priority": 1}]
    monkeypatch.setenv("RAY_RUNTIME_ENV_PLUGINS", json.dumps(listed))
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
    mobula.shutdown()
    with mobula.init("local", num_cpus=2):
        yield


def start_of_worker(**fields):
    return mobula.get(mobula.remote(runtime_env=fields)(lambda: (os.getcwd(), os.environ.get("ORDER"))).remote())


def test_plugins_run_by_priority_and_install_each_uri_once(tmp_path):
    assert start_of_worker(weights=str(tmp_path), site=True) == (str(tmp_path), " site weights")
    assert start_of_worker(weights=str(tmp_path), env_vars={"ORDER": "own"}) == (str(tmp_path), "own weights")
    assert start_of_worker(other="field") == (os.getcwd(), None)
    assert (tmp_path / "downloads").read_text() == "once"


def test_a_plugins_error_fails_the_task():
    with pytest.raises(RuntimeEnvSetupError, match="weights must be an absolute path"):
        start_of_worker(weights="relative")
