"""Jobs and Serve's commands follow the switch on a cluster of ``ray start``, and the modules look like those of a real
Ray.
"""

from __future__ import annotations

import json

import pytest
from installed.environments import ROOT

from mobula.ray._wheel import SUPPORTED

from .environment import Environment

pytestmark = pytest.mark.timeout(900)

START = "ray start --head --num-cpus=4 --node-ip-address=127.0.0.1 >&2\n"
APPLICATION = """
from ray import serve

@serve.deployment
def answer():
    return "served by " + serve.run.__module__.split(".")[0]

app = answer.bind()
"""
SERVE = """
running() { serve status >status; grep -q 'status: RUNNING' status; }
ask() {
    for _ in $(seq 120); do
        running && break; if grep -qE "FAILED|applications: {}" status; then break; fi; sleep 1; done
    cat status >&2
    python -c 'from urllib.request import urlopen; print(urlopen("http://127.0.0.1:8000").read().decode())'
    serve shutdown --yes >&2
    if running; then exit 1; fi
}
serve run --non-blocking program:app >&2; ask
MOBULA_RAY_LIBRARIES=mobula serve run --non-blocking program:app >&2; ask
serve build program:app -o config.yaml >&2
serve deploy config.yaml >&2; ask
"""


@pytest.fixture(scope="module", params=[SUPPORTED[0], SUPPORTED[-1]])
def environment(request, wheels):
    made = Environment(ROOT / ".venv-switch" / f"ray-{request.param}")
    # Older releases do not declare these two.
    made.uv("install", f"ray[serve]=={request.param}.*", "protobuf<7", "jinja2", *wheels)
    return made


def test_serve_commands_use_the_serve_that_was_chosen(environment):
    assert environment.bash(START + SERVE, APPLICATION).splitlines() == [
        "served by ray",
        "served by mobula",
        "served by ray",
    ]


def test_submitted_job_gets_the_libraries_that_were_chosen(environment):
    program = """
import importlib.metadata
version = importlib.metadata.version("ray")
import ray
assert version == ray.__version__ != "2.60.0"
print("RESULT", ray.get(ray.remote(lambda: ray.serve.run.__module__.split(".")[0]).remote()))
"""
    native = json.dumps({"env_vars": {"MOBULA_RAY_LIBRARIES": "mobula"}})
    script = (
        f"ray job submit -- python ~/program.py; ray job submit --runtime-env-json='{native}' -- python ~/program.py"
    )
    assert [line for line in environment.bash(START + script, program).splitlines() if "RESULT" in line] == [
        "RESULT ray",
        "RESULT mobula",
    ]


INSPECT = """
import importlib.metadata, importlib.util, inspect, json, operator
package = importlib.metadata.distribution("ray")
facts = {"found": bool(importlib.util.find_spec("ray").submodule_search_locations), "version": package.version,
    "requires": package.requires}
facts["listed"] = [other.version for other in importlib.metadata.distributions() if other.name == "ray"]
import ray
for name in "__version__ __commit__ _version.version _version.commit SCRIPT_MODE WORKER_MODE".split():
    facts[name] = operator.attrgetter(name)(ray)
facts["client"] = ray.util.client.ray.is_connected()
facts["absent"] = [hasattr(module, "absent") for module in (ray, ray.util, ray.experimental, ray._private)]
names = []
for path in "util util.accelerators runtime_env cross_language".split() + [""]:
    module = operator.attrgetter(path)(ray) if path else ray
    members = dict(inspect.getmembers(module))
    names += [f"{path}.{name}".lstrip(".") for name in module.__all__ if name in members]
print(json.dumps([facts, names]))
"""
# Mobula lacks these features, so a package must not find their names. The manual lists them.
MISSING = """
ClientBuilder client _config internal widgets show_in_dashboard util.connect util.disconnect
util.iter util.ray_debugpy util.tpu util.accelerators.tpu
""".split()


@pytest.mark.parametrize("libraries", ["ray", "mobula"])
def test_inspection_finds_what_it_finds_on_ray(environment, libraries):
    output = environment.bash(
        f"MOBULA_RAY=0 python program.py; MOBULA_RAY_LIBRARIES={libraries} python program.py", INSPECT
    )
    (expected, rays_names), (facts, names) = map(json.loads, output.splitlines())
    assert facts == expected
    assert set(rays_names) - {*names, *MISSING} == set()
