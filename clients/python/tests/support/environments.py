"""Python environments with further packages, which are installed once into the checkout."""

import fcntl
import subprocess
import sys
import sysconfig
from pathlib import Path

PROJECT = Path(__file__).resolve().parents[2]


def python_with_packages(name: str, *packages: str) -> Path:
    """Returns the Python of .venv-NAME, which has the packages in front of those of this Python."""
    venv = PROJECT.parents[1] / f".venv-{name}"
    python, installed = venv / "bin" / "python", venv / "installed"
    with open(__file__) as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # Tests in other processes may need the same environment.
        if not installed.exists() or installed.read_text() != " ".join(packages):
            subprocess.run([sys.executable, "-m", "venv", "--clear", "--without-pip", venv], check=True)
            (site,) = venv.glob("lib/*/site-packages")
            (site / "outer.pth").write_text(f"import site; site.addsitedir({sysconfig.get_path('purelib')!r})\n")
            pins = [f"--constraint={PROJECT / file}" for file in ("requirements-dev.txt", "constraints-libraries.txt")]
            subprocess.run(["uv", "pip", "install", "--quiet", "--python", python, *pins, *packages], check=True)
            installed.write_text(" ".join(packages))
    return python


def python_with_ray(release: str) -> Path:
    """Returns a Python that has a release of Ray with its libraries."""
    return python_with_packages(f"bridge-{release}", f"ray[tune,train,serve,data,rllib]=={release}.*")
