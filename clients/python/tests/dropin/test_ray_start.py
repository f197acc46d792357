"""The package mobula-ray, and programs on the nodes of ``ray start``."""

from __future__ import annotations

import configparser
import json
import os
import re
import subprocess
import sys
import sysconfig
import tempfile
import urllib.request
import zipfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from support.manual import BLOCK

import mobula

PROJECT = Path(__file__).parents[3] / "python-ray"
SITE = sysconfig.get_path("purelib")
SMALL = [
    "--node-ip-address=127.0.0.2",
    "--include-dashboard=false",
    "--dashboard-agent-listen-port=0",
    "--num-cpus=1",
    "--num-gpus=0",
]

pytestmark = pytest.mark.skipif(Path(SITE, "ray").exists(), reason="Ray is installed")


@pytest.fixture(scope="module")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    out = tmp_path_factory.mktemp("wheel")
    subprocess.run(
        [sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", out],
        cwd=PROJECT,
        check=True,
        capture_output=True,
    )
    (built,) = out.iterdir()
    return built


class Machine:
    """A home directory with a virtual environment, which has the packages of this one and mobula-ray."""

    def __init__(self, home: Path, wheel: Path, binary: str) -> None:
        self.home = home
        self.site = Path(sysconfig.get_path("purelib", "venv", vars={"base": home / "venv"}))
        self._env = {
            "HOME": str(home),
            "TMPDIR": str(home),
            "MOBULA_BINARY": binary,
            "PATH": f"{home}/venv/bin:/usr/bin:/bin",
        }
        subprocess.run([sys.executable, "-m", "venv", "--without-pip", home / "venv"], check=True)
        (self.site / "outer.pth").write_text(f"import site; site.addsitedir({SITE!r})\n")
        with zipfile.ZipFile(wheel) as files:
            files.extractall(self.site)
        entries = configparser.ConfigParser()
        entries.read(self.site.glob("mobula_ray-*/entry_points.txt"))
        self._scripts = dict(entries["console_scripts"])

    def run(self, command: str, *arguments: str, **variables: str) -> subprocess.CompletedProcess[str]:
        """Runs ``python``, or a command of the package as the script that an installer writes would."""
        if command != "python":
            module, function = self._scripts[command].split(":")
            arguments = ("-c", f"import {module}; {module}.{function}()", *arguments)
        return subprocess.run(
            ["python", *arguments],
            env=self._env | variables,
            cwd=self.home,
            capture_output=True,
            text=True,
            timeout=120,
        )

    def bash(self, script: str) -> str:
        """Runs a script that may use the package's commands, and returns its output."""
        for command, entry in self._scripts.items():
            module, function = entry.split(":")
            path = self.home / "venv" / "bin" / command
            path.write_text(f'#!/bin/sh\nexec python -c "import {module}; {module}.{function}()" "$@"\n')
            path.chmod(0o755)
        done = subprocess.run(
            ["bash", "-euo", "pipefail", "-c", script],
            env=self._env,
            cwd=self.home,
            capture_output=True,
            text=True,
            timeout=240,
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def must(self, command: str, *arguments: str, **variables: str) -> str:
        done = self.run(command, *arguments, **variables)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout


@pytest.fixture
def machine(wheel: Path, binary: str) -> Iterator[Machine]:
    with tempfile.TemporaryDirectory() as home:
        yield Machine(Path(home), wheel, binary)
        subprocess.run(
            [binary, "ray", "stop", "--force"], env={"HOME": home, "TMPDIR": home}, check=True, capture_output=True
        )


def test_wheel_has_no_file_of_rays_package_and_no_dependency(wheel: Path) -> None:
    with zipfile.ZipFile(wheel) as files:
        assert {name for name in files.namelist() if ".dist-info/" not in name} == {
            "ray.py",
            "mobula_ray.py",
            "mobula_ray.pth",
            "mobula_ray.start",
        }
        assert "Requires-Dist" not in files.read(f"mobula_ray-{mobula.__version__}.dist-info/METADATA").decode()


PROGRAM = """
import json, os
import ray.util
import ray

@ray.remote
def look():
    import ray

    return ray.util.get_node_ip_address(), os.environ.get("HF_TOKEN"), os.environ.get("RAY_AUTH_TOKEN")

ray.init()
from ray.util.state import list_nodes

(node,) = ray.nodes()
names = [node["NodeName"], list_nodes()[0].node_name]
print(json.dumps({"version": ray.__version__, "task": ray.get(look.remote()), "names": names,
    "labels": node["Labels"]}))
"""


def test_script_that_imports_ray_runs_on_the_node_of_ray_start(machine: Machine) -> None:
    (machine.home / "labels.yaml").write_text("zone: a\nrack: 7\n")
    (machine.home / "script.py").write_text(PROGRAM)
    flags = [
        "--node-name=first",
        "--labels-file=labels.yaml",
        "--labels=zone=b",
        "--temp-dir=elsewhere",
        "--metrics-export-port=0",
    ]
    variables = {"HF_TOKEN": "of the node", "RAY_AUTH_TOKEN": "a secret of enough length", "RAY_NODE_TYPE_NAME": "gpus"}
    banner = machine.must("ray", "start", "--head", "--port=0", *SMALL, *flags, **variables)
    seen = json.loads(machine.must("python", "script.py"))
    assert seen["task"] == ["127.0.0.2", "of the node", None]
    assert seen["names"] == ["first", "first"]
    assert seen["labels"].items() >= {"zone": "b", "rack": "7", "ray.io/node-group": "gpus"}.items()
    assert machine.must("ray", "--version") == f"ray, version {seen['version']}\n"

    port = Path(re.findall(r"files in (.*)", banner)[0], "metrics", "port").read_text()
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(
        f"http://127.0.0.2:{port}/metrics", timeout=60
    ) as metrics:
        assert metrics.status == 200


@pytest.mark.long
def test_programs_of_a_slurm_job_use_the_node_of_that_job(machine: Machine) -> None:
    for job in "12":
        machine.must("ray", "start", "--head", "--port=0", *SMALL, f"--node-name=job {job}", SLURM_JOB_ID=job)
    program = "import ray; ray.init({}); print(ray.nodes()[0]['NodeName'])"
    assert machine.must("python", "-c", program.format("'auto'"), SLURM_JOB_ID="1") == "job 1\n"
    assert machine.must("python", "-c", program.format(""), SLURM_JOB_ID="2") == "job 2\n"
    assert (
        machine.must("python", "-c", program.format("num_cpus=1, include_dashboard=False"), SLURM_JOB_ID="3")
        == os.uname().nodename + "\n"
    )


# The page's commands, with the flags that keep a node small and on free ports. Slurm's commands describe a job with one
# node.
STAND_INS = f"""
ray() {{
    case "$*" in
    "start --head") command ray "$@" --port=0 {" ".join(SMALL)} | tee banner ;;
    start*) command ray "$@" {" ".join(SMALL)} ;;
    symmetric-run*) command ray "$1" {" ".join(SMALL)} "${{@:2}}" ;;
    *) command ray "$@" ;;
    esac
}}
pip() {{ test "$1" = install -a -f "{PROJECT.parents[1]}/$2/pyproject.toml"; }}
scontrol() {{ echo 127.0.0.2; }}
srun() {{ SLURM_NODEID=0 "$@"; }}
SLURM_JOB_NODELIST=here SLURM_JOB_NUM_NODES=1
"""


@pytest.mark.long(ci=True)
def test_the_commands_of_the_manual_work(machine: Machine, binary: str) -> None:
    blocks = list(BLOCK.finditer((PROJECT.parents[1] / "docs" / "clusters" / "ray-start.md").read_text()))
    script = "".join(block["code"] for block in blocks if block["language"] == "sh")
    script = script.replace("…", "$(ray get-auth-token)").replace("$head:6379", "$head:0")
    script = script.replace("10.0.0.1:6379", "$(sed -n \"s/.*--address='\\(.*\\)'.*/\\1/p\" banner)")
    assert "6379" not in script
    (program,) = (block["code"] for block in blocks if block["mark"] == "file")
    (shown,) = (block["output"] for block in blocks if block["output"])
    for name in ("script.py", "train.py"):
        (machine.home / name).write_text(program)
    (machine.home / "venv" / "bin" / "mobula").symlink_to(binary)
    output = machine.bash(STAND_INS + script)
    assert shown in output
    assert re.findall(r"nodes: (\d)", output) == ["2", "1"] and "square" in output and "Stopped 2 nodes." in output


def test_serve_is_the_command_of_the_group(machine: Machine) -> None:
    echo = machine.home / "echo"
    echo.write_text('#!/bin/sh\necho "$MOBULA_PYTHON $*"\n')
    echo.chmod(0o755)
    assert (
        machine.must("serve", "status", MOBULA_BINARY=str(echo)) == f"{machine.home}/venv/bin/python ray serve status\n"
    )


def add_ray(machine: Machine, version: str = "2.57.1") -> None:
    """Installs a small imitation of Ray. tests/compat/switch uses real ones."""
    files = {
        "ray/__init__.py": "",
        "ray/_version.py": f"version, commit = {version!r}, 'abc'",
        "ray/_private/log.py": "def generate_logging_config(): pass",
        "ray/scripts/__init__.py": "",
        "ray/scripts/scripts.py": "def main(): print('the command of Ray')",
        "ray/air/__init__.py": "",
        "ray/serve/__init__.py": "import absent_dependency",
        f"ray-{version}.dist-info/METADATA": f"Name: ray\nVersion: {version}\n",
        f"ray-{version}.dist-info/RECORD": "../../../bin/ray,,\n",
        f"ray-{version}.dist-info/entry_points.txt": "[console_scripts]\nray = ray.scripts.scripts:main\n",
    }
    for name, text in files.items():
        (machine.site / name).parent.mkdir(exist_ok=True)
        (machine.site / name).write_text(text)


# The package's name shows whose libraries a process has.
WHOSE = "from ray import air; print(air.__name__)"


@pytest.mark.quick_cases("2.57.1--ray.air-the libraries of Ray 2.57.1")
@pytest.mark.parametrize(
    ("version", "libraries", "module", "line"),
    [
        ("2.57.1", "", "ray.air", "the libraries of Ray 2.57.1"),
        ("2.57.1", "mobula", "mobula.ray.air", "its own libraries"),
        ("2.40.0", "", "mobula.ray.air", "2.40.0 is installed"),
    ],
)
def test_driver_and_workers_get_the_chosen_libraries(
    machine: Machine, version: str, libraries: str, module: str, line: str
) -> None:
    add_ray(machine, version)
    program = """
import importlib.metadata, sys, ray
look = lambda: (ray.air.__name__, ray.__version__, importlib.metadata.version("ray"), ray.__commit__,
    "ray.air" in sys.modules)
ray.init(num_cpus=1, include_dashboard=False)
assert ray.get(ray.remote(look).remote()) == look()
print(*look())
"""
    done = machine.run("python", "-c", program, MOBULA_RAY_LIBRARIES=libraries)
    assert done.stdout == f"{module} {version} {version} abc True\n", done.stderr
    assert done.stderr.count("Running on Mobula") == 1 and line in done.stderr


@pytest.mark.long
def test_precedence_of_the_choices(machine: Machine) -> None:
    add_ray(machine)
    child = f"import subprocess; subprocess.run(['python', '-c', {WHOSE!r}])"
    assert machine.must("python", "-m", "mobula.ray", "-c", child) == "mobula.ray.air\n"
    assert machine.must("python", "-m", "mobula.ray", "-c", WHOSE, MOBULA_RAY_LIBRARIES="ray") == "ray.air\n"
    assert (
        machine.must("python", "-m", "mobula.ray", "--libraries=mobula", "-c", child, MOBULA_RAY_LIBRARIES="ray")
        == "mobula.ray.air\n"
    )
    assert machine.must("python", "-c", "import mobula.air; " + WHOSE) == "mobula.ray.air\n"
    assert (
        machine.must("python", "-c", WHOSE + "; import ray; assert not hasattr(ray, 'serve')", MOBULA_RAY="1")
        == "ray.air\n"
    )
    assert "must be mobula or ray" in machine.run("python", "-c", WHOSE, MOBULA_RAY_LIBRARIES="both").stderr
    (machine.home / "ray.py").write_text("print('a ray tracer')")
    assert machine.must("python", "-c", "import ray") == "a ray tracer\n"


def test_variable_selects_ray_itself(machine: Machine) -> None:
    for command in (["ray", "status"], ["python", "-c", "import ray"]):
        assert "Ray is not installed" in machine.run(*command, MOBULA_RAY="0").stderr
    add_ray(machine)
    assert machine.must("ray", MOBULA_RAY="0") == "the command of Ray\n"
    for path in ("", f"{mobula.__path__[0]}/ray/_path", str(PROJECT / "src")):
        assert (
            machine.must("python", "-c", "import ray; print(ray.__file__)", MOBULA_RAY="0", PYTHONPATH=path)
            == f"{machine.site}/ray/__init__.py\n"
        )


@pytest.mark.long
def test_script_of_ray_is_restored_and_follows_the_switch(machine: Machine) -> None:
    add_ray(machine)
    machine.must("python", "-m", "mobula.ray", "--restore-commands")
    version = "import os; os.execlp('ray', 'ray', '--version')"
    for libraries in ("ray", "mobula"):
        assert machine.must("python", "-c", version, MOBULA_RAY_LIBRARIES=libraries) == "ray, version 2.57.1\n"
    (machine.site / "mobula_ray.pth").unlink()
    (machine.site / "mobula_ray.start").unlink()
    assert machine.must("python", "-c", version) == "the command of Ray\n"


def test_packages_find_ray_without_importing_it_but_installers_do_not(machine: Machine) -> None:
    program = """
import sys
from importlib import metadata, util
assert util.find_spec("ray").submodule_search_locations
assert not list(metadata.distributions(name="ray", path=sys.path[:]))
print(metadata.version("ray"), *(package.version for package in metadata.distributions() if package.name == "ray"),
    "mobula" in sys.modules)
"""
    assert machine.must("python", "-c", program) == "2.60.0 2.60.0 False\n"


@pytest.mark.long
def test_core_works_in_workers_that_lack_the_ray_of_their_driver(machine: Machine) -> None:
    add_ray(machine)
    program = f"""
import shutil, ray
shutil.rmtree("{machine.site}/ray")
ray.init(num_cpus=1, include_dashboard=False)
print(ray.get(ray.remote(lambda: ray.get(ray.put(7))).remote()))
ray.get(ray.remote(lambda: __import__("ray.data")).remote())
"""
    done = machine.run("python", "-c", program)
    assert done.stdout == "7\n" and "needs Ray's wheel" in done.stderr, done.stderr
