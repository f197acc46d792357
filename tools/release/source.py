"""The source of a release: its files, its version and its time."""

from __future__ import annotations

import re
import shutil
from pathlib import Path

from steps import ReleaseError, run

ROOT = Path(__file__).resolve().parents[2]

# Each pattern must match at least once in its file, and its group is the version. The others are copies of the first.
VERSIONS = (
    ("internal/version/version.go", r'^const Release = "(.*)"'),
    ("clients/python/src/mobula/_version.py", r'^__version__ = "(.*)"'),
    ("clients/python-ray/pyproject.toml", r'^version = "(.*)"'),
    ("clients/python-ray/src/mobula_ray.py", r'^_VERSION = "(.*)"'),
    ("clients/typescript/package.json", r'^  "version": "(.*)"'),
    ("clients/typescript/package-lock.json", r'"name": "mobula",\s+"version": "(.*)"'),
    ("clients/typescript/src/node.ts", r'^export const BUILD = "mobula (\S+)'),
    ("deploy/helm/mobula/Chart.yaml", r"^version: (.*)"),
    ("package.json", r'^  "version": "(.*)"'),
)


def read_version(root: Path) -> str:
    """Returns the version. Raises ReleaseError unless all packages state the same one."""
    stated: list[tuple[str, str]] = []
    for name, pattern in VERSIONS:
        found = re.findall(pattern, (root / name).read_text(encoding="utf-8"), re.MULTILINE)
        if not found:
            raise ReleaseError(f"{name} states no version that matches {pattern}")
        stated += [(name, version) for version in found]
    version = stated[0][1]
    if any(other != version for _, other in stated):
        listed = "\n".join(f"  {name}: {other}" for name, other in stated)
        raise ReleaseError(f"the packages state different versions, so run make generate:\n{listed}")
    if not re.fullmatch(r"\d+\.\d+\.\d+", version):  # Python and npm spell a pre-release differently.
        raise ReleaseError(f"the version is {version}, but it must be three numbers, such as 1.2.0")
    return version


def copy_version(root: Path) -> None:
    """Writes the version of the first file in VERSIONS into the other files."""
    (origin, pattern), *copies = VERSIONS
    (version,) = re.findall(pattern, (root / origin).read_text(encoding="utf-8"), re.MULTILINE)
    for name, pattern in copies:
        old = (root / name).read_text(encoding="utf-8")
        new = re.sub(pattern, lambda match: match[0].replace(match[1], version), old, flags=re.MULTILINE)
        if new != old:  # make installs the dependencies again whenever a manifest is written.
            (root / name).write_text(new, encoding="utf-8")


def build_version(root: Path) -> str:
    """Returns the version that the mobula program reports, which also identifies its sources."""
    return run(root / "tools/version.sh", cwd=root).strip()


def copy_tracked(root: Path, target: Path) -> None:
    """Copies the files that git tracks, with their uncommitted changes.

    The copies' permissions do not depend on the checkout's.
    """
    for name in filter(None, run("git", "ls-files", "-z", cwd=root).split("\0")):
        file = root / name
        copy = target / name
        if file.is_file():  # The deletion of a file may be uncommitted.
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(file, copy)
            copy.chmod(0o755 if file.stat().st_mode & 0o100 else 0o644)


def commit_time(root: Path) -> int:
    """Returns the time of the last commit, in seconds since 1970."""
    return int(run("git", "log", "-1", "--format=%ct", cwd=root))


def has_changes(root: Path) -> bool:
    """Reports whether a tracked file differs from the last commit."""
    return bool(run("git", "status", "--porcelain", "--untracked-files=no", cwd=root))
