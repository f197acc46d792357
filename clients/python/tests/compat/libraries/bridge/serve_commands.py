"""Both forms of the commands ``serve status`` and ``serve shutdown`` act on Ray's own Serve, whichever namespace has
started it.
"""

import os
import subprocess
import sys
import tempfile

import ray
from ray._common.test_utils import wait_for_condition

DEPLOY = """
import sys, ray
from ray import serve
ray.init(sys.argv[1])
serve.start(proxy_location="Disabled")
serve.run(serve.deployment(name="hello")(lambda: "hello").bind(), name="greeter")
"""


def mobula(*words):
    env = {
        name: value for name, value in os.environ.items() if not name.startswith("MOBULA_RAY") and name != "PYTHONPATH"
    }
    return subprocess.check_output(
        [sys.executable, "-m", "mobula", *words], env={**env, "MOBULA_PYTHON": sys.executable}, text=True
    )


with tempfile.TemporaryDirectory() as folder:
    node = os.path.join(folder, "node")
    mobula("up", "--detach", "--dashboard-port", "0", "--cpus", "2", "--dir", node)
    try:
        with ray.init(node):
            for command in (["ray", "serve"], ["serve"]):
                subprocess.run([sys.executable, "-m", "mobula.ray", "--libraries=ray", "-c", DEPLOY, node], check=True)
                assert "greeter" in mobula(*command, "status", "--address", node)
                mobula(*command, "shutdown", "-y", "--address", node)
                wait_for_condition(lambda: not ray.util.list_named_actors(all_namespaces=True), timeout=120)
            jobs = mobula("list", "jobs", "--address", node)
            assert "serve" not in jobs.split() and "_serve_routes" not in jobs, jobs
    finally:
        mobula("down", "--address", node)
