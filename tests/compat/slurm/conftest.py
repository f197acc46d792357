"""A real Slurm cluster on separate hosts.

``login`` runs the controller, and ``node1`` and ``node2`` each offer 4 CPUs and 2 GPUs.

It needs Slurm's packages in .bin/slurm, which ``make slurm-test`` unpacks.
"""

from __future__ import annotations

import shutil
import subprocess
import sys
import sysconfig
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from slurm_user import ROOT, User, eventually
from support.hosts import Hosts, hosts, unavailable

_DAEMONS = {"node1": "slurmd", "node2": "slurmd", "login": "slurmctld"}


@pytest.fixture(scope="session")
def cluster() -> Iterator[Hosts]:
    """The hosts, once both nodes are idle."""
    if reason := unavailable():
        pytest.skip(reason)
    with hosts(str(ROOT / "bin" / "mobula"), readable=[ROOT]) as group:
        for name in _DAEMONS:
            group.add(name).must(
                f"{ROOT}/tests/compat/slurm/install.sh {ROOT}/.bin/slurm {group.shared}/munge.key", root=True
            )
        for name, daemon in reversed(_DAEMONS.items()):
            group.added[name].must(f"setsid -f {daemon} -D &>slurm.log", root=True)
        eventually(
            lambda: (
                group.added["login"].run("sinfo --noheader --states idle --responding --format %D").stdout.strip()
                == "2"
            ),
            lambda: (
                "the start of Slurm:\n" + "".join(host.path("slurm.log").read_text() for host in group.added.values())
            ),
        )
        yield group


@pytest.fixture(scope="session")
def environment(cluster: Hosts) -> Path:
    """A virtual environment that all machines see. It has the packages of this one, and mobula-ray."""
    root = cluster.shared / "venv"
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", root], check=True)
    site = Path(sysconfig.get_path("purelib", "venv", vars={"base": root}))
    (site / "outer.pth").write_text(f"import site; site.addsitedir({sysconfig.get_path('purelib')!r})\n")
    install = ["install", "--quiet", "--no-index", "--no-deps", "--no-build-isolation", ROOT / "clients" / "python-ray"]
    subprocess.run([root / "bin" / "python", "-m", "pip", *install], check=True)
    (root / "bin" / "mobula").symlink_to(ROOT / "bin" / "mobula")
    return root


@pytest.fixture
def user(cluster: Hosts, environment: Path) -> Iterator[User]:
    """A user with a new home directory, which has program.py.

    Afterwards the user's jobs are cancelled, and must leave no process.
    """
    with tempfile.TemporaryDirectory(dir=cluster.shared) as home:
        shutil.copy(Path(__file__).with_name("program.py"), home)
        user = User(cluster.added["login"], Path(home), environment)
        yield user
        user.clean_up()
