"""Python environments with further packages, which are installed once into the checkout."""

import fcntl
import subprocess
import sys
import sysconfig
import tomllib
from pathlib import Path

PROJECT = Path(__file__).resolve().parents[2]


def locked(group: str) -> list[str]:
    """Returns the requirements that uv.lock has for a dependency group, including the indirect ones."""
    return subprocess.check_output([PROJECT.parents[1] / "tools/python-pins.sh", group], text=True).splitlines()


def _constraints() -> str:
    """Returns the pins of the libraries' tests, except for their frameworks, of which Ray requires other versions."""
    group = tomllib.loads((PROJECT / "pyproject.toml").read_text())["dependency-groups"]["libraries"]
    frameworks = {pin for pin in group if isinstance(pin, str) and not pin.startswith("uvicorn==")}
    return "\n".join(line for line in locked("libraries") if line.split()[0] not in frameworks)


def python_with_packages(name: str, *packages: str, older: tuple[str, ...] = ()) -> Path:
    """Returns the Python of .venv-NAME, which has the packages in front of those of this Python.

    ``older`` overrides pinned versions.
    """
    venv = PROJECT.parents[1] / f".venv-{name}"
    python = venv / "bin" / "python"
    installed = venv / "installed"
    with open(__file__) as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # Tests in other processes may need the same environment.
        if not installed.exists() or installed.read_text() != " ".join(packages + older):
            subprocess.run([sys.executable, "-m", "venv", "--clear", "--without-pip", venv], check=True)
            (site,) = venv.glob("lib/*/site-packages")
            (site / "outer.pth").write_text(f"import site; site.addsitedir({sysconfig.get_path('purelib')!r})\n")
            install = ["uv", "pip", "install", "--quiet", "--python", python]
            subprocess.run([*install, "--constraint=-", *packages], input=_constraints(), text=True, check=True)
            if older:
                subprocess.run([*install, *older], check=True)
            installed.write_text(" ".join(packages + older))
    return python


def python_with_ray(release: str) -> Path:
    """Returns a Python that has a release of Ray with its libraries."""
    # Their Serve needs these, but does not declare it.
    older = ("fastapi<0.137", "protobuf<7") if release < "2.57" else ()
    return python_with_packages(f"bridge-{release}", f"ray[tune,train,serve,data,rllib]=={release}.*", older=older)
