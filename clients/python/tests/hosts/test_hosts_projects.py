"""Projects that list Ray and not Mobula, on two hosts that have neither the project's paths nor the same Python.

The hosts have no network. So this machine locks each project, and fills the caches and the index that the hosts share.
"""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from support.wheels import wheel

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]

BIN = Path(__file__).resolve().parents[4] / ".bin"
VERSION = "{}.{}".format(*sys.version_info)
MAIN = """
import socket, ray, locked, settings
def found():
    import locked, settings
    return socket.gethostname(), settings.EDITION, locked.__file__
for host in ("head", "member"):
    print("found", *ray.get(ray.remote(resources={host: 1})(found).remote()))
"""


def start(hosts, **variables):
    """Starts two nodes whose tools and packages are in the shared directory."""
    subprocess.run(["chmod", "-R", "a+rwX", hosts.shared], check=True)
    given = " ".join(f"{name}={value}" for name, value in variables.items())
    prefix = f"PATH=$PATH:{hosts.shared} {given}"
    head, member = hosts.add("head"), hosts.add("member", environment="/home/team/venv")
    join = head.must(f"{prefix} mobula up --detach --listen {head.address} --cpus 1 --resource head=1").splitlines()[-1]
    member.must(f"{prefix} {join} --detach --cpus 1 --resource member=1")
    return head


def submit(head, project, command, environment="{}"):
    """Submits two editions of a project, and returns the files of the package ``locked`` that each has used."""
    files = []
    for path in project.iterdir():
        if path.is_file():
            head.write(f"upload/{path.name}", path.read_text())
    head.write("upload/main.py", MAIN)
    head.write("upload/job.yaml", environment)
    for edition in ("first", "second"):
        head.write("upload/settings.py", f"EDITION = {edition!r}")
        said = head.must(
            f"cd upload; mobula ray job submit --working-dir . --runtime-env job.yaml -- {command}", seconds=400
        )
        found = [line.split()[1:] for line in said.splitlines() if line.startswith("found ")]
        assert [each[:2] for each in found] == [["head", edition], ["member", edition]], said
        files.append([each[2] for each in found])
    return files


@pytest.fixture
def index(hosts):
    (directory := hosts.shared / "index").mkdir()
    wheel(directory, "ray", "2.61.0", "raise ImportError('the locked Ray was imported')")
    wheel(directory, "locked", "1.0", "")
    return directory


def test_a_uv_project(hosts, index, tmp_path):
    shutil.copy(BIN / "uv", hosts.shared)
    (tmp_path / "pyproject.toml").write_text(f"""
project = {{ name = "shop", version = "1", requires-python = ">=3.11", dependencies = ["ray", "locked"] }}
tool.uv = {{ no-index = true, find-links = ["{index}"] }}
""")
    subprocess.run([BIN / "uv", "lock", "--quiet", "--python", sys.executable], cwd=tmp_path, check=True)
    first, second = submit(start(hosts), tmp_path, "uv run --frozen main.py")
    assert first == second


@pytest.mark.parametrize("command", ["uv run --with locked main.py", "uv run inline.py"])
def test_uv_run_without_a_project(hosts, index, tmp_path, command):
    shutil.copy(BIN / "uv", hosts.shared)
    (settings := hosts.shared / "uv.toml").write_text(f"no-index = true\nfind-links = ['{index}']\n")
    (tmp_path / "inline.py").write_text(f"# /// script\n# dependencies = ['ray', 'locked']\n# ///\n{MAIN}")
    submit(start(hosts, UV_CONFIG_FILE=settings), tmp_path, command)


def test_a_pip_project(hosts, index, tmp_path):
    (tmp_path / "requirements.txt").write_text("ray==2.61.0\nlocked==1.0\n")
    environment = "pip: ['-r ${RAY_RUNTIME_ENV_CREATE_WORKING_DIR}/requirements.txt']"
    first, second = submit(start(hosts, PIP_NO_INDEX=1, PIP_FIND_LINKS=index), tmp_path, "python main.py", environment)
    assert first == second


@pytest.mark.skipif(not shutil.which("micromamba"), reason="micromamba is not on PATH")
def test_a_conda_project(hosts, index, tmp_path):
    shutil.copy(shutil.which("micromamba") or "", hosts.shared)
    packages = {"CONDA_PKGS_DIRS": str(hosts.shared / "packages")}
    create = ["micromamba", "create", "--quiet", "--yes", "--prefix", tmp_path / "env", "--channel", "conda-forge"]
    subprocess.run([*create, f"python={VERSION}", "pip"], env=os.environ | packages, check=True)
    (tmp_path / "environment.yml").write_text(
        f"channels: [conda-forge]\ndependencies: [python={VERSION}, pip, pip: [ray, locked]]\n"
    )
    head = start(hosts, **packages, MAMBA_OFFLINE="true", PIP_NO_INDEX=1, PIP_FIND_LINKS=index)
    first, second = submit(head, tmp_path, "python main.py", "conda: environment.yml")
    assert first == second


@pytest.mark.skipif(not (BIN / "pixi").exists(), reason="pixi is missing: make hosts-test installs it with micromamba")
def test_a_pixi_project(hosts, index, tmp_path):
    shutil.copy(BIN / "pixi", hosts.shared)
    (tmp_path / "pixi.toml").write_text(f"""
dependencies = {{ python = "{VERSION}.*" }}
pypi-dependencies = {{ ray = "*", locked = "*" }}
pypi-options = {{ index-url = "file://{index}", find-links = [{{ path = "{index}" }}] }}

[workspace]
channels = ["conda-forge"]
platforms = ["linux-64"]
conda-pypi-map = {{}}
""")
    cache = {"PIXI_CACHE_DIR": str(hosts.shared / "pixi-cache")}
    subprocess.run([BIN / "pixi", "install"], cwd=tmp_path, env=os.environ | cache, check=True)
    head = start(hosts, **cache, PIXI_FROZEN="true")
    submit(head, tmp_path, "pixi run python main.py", "py_executable: pixi run python")
