"""A member has neither the driver's interpreter nor its files."""

import re
import shutil
import sys
from pathlib import Path

import pytest
from support.eventually import eventually
from support.wheels import wheel

pytestmark = pytest.mark.long

ROOT = Path(__file__).resolve().parents[4]
VENV = "/home/team/venv"
VERSION = "{}.{}".format(*sys.version_info)
REMOTE = """
field() { python -c "import json; print(json.load(open('$(find ~/.cache/mobula -name http-api.json)'))['$1'])"; }
export MOBULA_ADDRESS=$(field url | sed s/http/ray/) RAY_AUTH_TOKEN=$(field token)
"""


def start(hosts, variables=""):
    """Starts a head without CPUs in a directory that only it has, and a member."""
    head = hosts.add("head")
    member = hosts.add("member", environment=VENV)
    path = f"PATH=$PATH:{hosts.shared}"
    join = head.must(f"mkdir start; cd start; {path} mobula up --detach --listen {head.address} --cpus 0").splitlines()[
        -1
    ]
    member.must(f"{path} {variables} {join} --detach --cpus 2")
    return head, member


def test_every_kind_of_driver_gets_the_members_interpreter(hosts):
    head, _ = start(hosts)
    package = wheel(hosts.shared, "extra", "1.0", "V = 7")
    program = f"""
import mobula, sys
prefix = mobula.remote(lambda: sys.prefix)
nested = mobula.remote(lambda: mobula.get(prefix.remote()))
installed = mobula.remote(runtime_env={{"pip": ["{package}"]}})(lambda: __import__("extra").V)
print(*mobula.get([nested.remote(), installed.remote()]))
"""
    head.write("project/main.py", program)
    for command in ("python main.py", "mobula submit --working-dir . -- python main.py", f"{REMOTE} python main.py"):
        assert f"{VENV} 7" in head.must(f"cd project; {command}")


def test_another_version_is_named_with_the_drivers(hosts):
    (python := hosts.shared / "old").write_text("#!/bin/sh\necho 3.9\n")
    python.chmod(0o755)
    head, _ = start(hosts, f"MOBULA_PYTHON={python}")
    said = head.run("python -c 'import mobula; mobula.get(mobula.remote(lambda: 1).remote())'").stderr
    assert f"the driver runs Python {VERSION} (/opt/mobula/bin/python)" in said and f"{python} is Python 3.9" in said


def test_a_restorable_actor_restarts_with_another_interpreter(hosts):
    head, member = start(hosts)
    program = """
import mobula, sys
@mobula.remote(name="kept", namespace="test", lifetime="detached", get_if_exists=True, max_restarts=-1,
    max_task_retries=-1, num_cpus=0)
class Kept:
    def prefix(self): return sys.prefix
mobula.get(Kept.remote().prefix.remote())
"""
    member.write("project/main.py", program)
    member.must("cd project; python main.py; mobula down")
    ask = """python -c 'import mobula; print(mobula.get(mobula.get_actor("kept", "test").prefix.remote()))'"""
    eventually(lambda: head.run(ask).stdout.strip() == "/opt/mobula", "the restart on the head")


def test_tasks_and_entrypoints_get_scratch_directories(hosts):
    head, member = start(hosts)
    task = """python -c 'import mobula, os; \
print(mobula.get(mobula.remote(lambda: os.popen("echo > token; pwd").read()).remote()))'"""
    for command in (task, REMOTE + task, "mobula submit --entrypoint-num-cpus 1 -- sh -c 'echo > token; pwd'"):
        (scratch,) = [
            member.path(line) for line in head.must(f"cd start; {command}").splitlines() if line.startswith("/")
        ]
        eventually(lambda scratch=scratch: not scratch.exists(), f"the removal of {scratch}")
    member.must("mobula status")


LIBRARIES = """
import pathlib, sys, tempfile, pytest, mobula, helper
from mobula import data, tune
from mobula.data.expressions import download

if sys.argv[1] != "submitted":
    mobula.init(runtime_env={"working_dir": "."})
assert data.read_csv("prices.csv").map(helper.double).sum("price") == 6
assert data.read_parquet("table").filter(lambda row: row["year"] == "2024").sum("price") == 3
(row,) = data.read_binary_files("table", include_paths=True).with_column("again", download("path")).take_all()
assert row["again"] == row["bytes"]
if sys.argv[1] != "submitted":
    with pytest.raises(Exception, match="differs from"):
        data.read_text("prices.csv", include_paths=True).with_column("again", download("path")).take_all()
for name in ("prices.csv", "new.csv"):
    pathlib.Path(name).write_text("price\\n3\\n4\\n")
    with pytest.raises(Exception, match="does not have"):
        data.read_csv(name).sum("price")
with pytest.raises(Exception, match="all nodes share"):
    data.range(2).write_csv("out")
if sys.argv[1] == "submitted":
    report = lambda config: tune.report({}, checkpoint=tune.Checkpoint(tempfile.mkdtemp()))
    assert "all nodes share" in str(tune.Tuner(report, run_config=tune.RunConfig(storage_path="runs")).fit().errors[0])
"""


@pytest.mark.parametrize("driver", ["local", "submitted", "remote"])
def test_libraries_read_the_members_copy_and_never_write_to_it(hosts, driver):
    import pandas

    head, member = start(hosts)
    head.write("project/main.py" if driver == "remote" else "project/src/main.py", LIBRARIES)
    head.write(
        "project/helper.py" if driver == "remote" else "project/src/helper.py",
        "def double(row): return {'price': 2 * row['price']}",
    )
    head.write("project/prices.csv", "price\n1\n2\n")
    member.write("project/prices.csv", "price\n8\n9\n")  # An old checkout must not be used.
    member.write("project/src/helper.py", "def double(row): return row")
    head.must("mkdir -p project/table/year=2024")
    pandas.DataFrame({"price": [1, 2]}).to_parquet(head.path("project/table/year=2024/part.parquet"))
    command = {
        "local": "python src/",
        "submitted": "mobula submit --working-dir . -- python src/",
        "remote": f"{REMOTE} python ",
    }[driver]
    said = head.must(f"cd project; {command}main.py {driver} 2>&1")
    for output in ("out", "runs"):
        assert bool(re.search(rf"/{output}\S* is in the job's temporary directory", said)) == (driver == "submitted")


PROJECT = """
[project]
name = "shop"
version = "1"
requires-python = ">=3.11"
dependencies = ["mobula", "locked"]
optional-dependencies = { more = ["optional"] }

[build-system]
requires = ["uv_build"]
build-backend = "uv_build"

[tool.uv]
no-index = true

[tool.uv.sources]
mobula = { path = "/home/team/mobula-0.1-py3-none-any.whl" }
locked = { path = "locked-1.0-py3-none-any.whl" }
optional = { path = "optional-1.0-py3-none-any.whl" }
"""
PACKAGES = """
import importlib.util, os, sys, mobula
def found():
    import shop
    return [name for name in ("helper", "locked", "optional", "added", "pytest")
        if importlib.util.find_spec(name)], os.path.exists(".env")
print(*mobula.get(mobula.remote(runtime_env={"uv": sys.argv[1:]})(found).remote()))
"""


def test_workers_get_the_locked_packages_of_uv_run(hosts):
    shutil.copy(ROOT / ".bin/uv", hosts.shared)
    head, _ = start(hosts)
    for name, text in {
        "pyproject.toml": PROJECT,
        "main.py": PACKAGES,
        "helper.py": "",
        "src/shop/__init__.py": "",
        ".env": "",
    }.items():
        head.write(f"project/{name}", text)
    wheel(
        head.path("."),
        "mobula",
        "0.1",
        f"import site; site.addsitedir('/opt/mobula/lib/python{VERSION}/site-packages')",
        suffix=".pth",
    )
    wheel(head.path("project"), "locked", "1.0", "")
    wheel(head.path("project"), "optional", "1.0", "")
    inside, shared = (wheel(place, "added", "1.0", "") for place in (head.path("project"), hosts.shared))
    for command, more in {
        "uv run main.py": [],
        f"uv run --extra more --with ./{inside.name} python main.py": ["optional", "added"],
        f"uv run main.py {shared}": ["added"],
        "cd ..; uv run --project project project/main.py": [],
        f"{REMOTE} uv run main.py": [],
        "rm .env; mobula submit --working-dir . -- uv run main.py": [],
        "echo uv.lock > .gitignore; uv run main.py": [],
    }.items():
        assert f"{['helper', 'locked', *more]} False" in head.must(
            f"PATH=$PATH:{hosts.shared}; cd project; {command}"
        ), command
