"""Builds the packages of a release into dist/, and publishes nothing. `make release` runs it.

It works in a copy of the tracked files, so no other file can get into a package, and the checkout's own builds stay as
they are. dist/ is replaced only when all packages are built. docs/internals/checklists/make-a-release.md has the steps
around it.
"""

from __future__ import annotations

import os
import shlex
import shutil
import sys
import sysconfig
import tempfile
from dataclasses import dataclass
from pathlib import Path

import licenses
from archives import write_archive, write_checksums
from platforms import PLATFORMS, PROGRAMS, Platform, Wheel
from source import ROOT, build_version, commit_time, copy_tracked, has_changes, read_version
from steps import ReleaseError, run

OLDEST_PYTHON = (3, 11)


@dataclass(frozen=True, slots=True)
class Release:
    """One build of a release. It writes only below `work`. `time` is the modification time of every packed file."""

    work: Path
    version: str
    build_version: str
    time: int

    @property
    def source(self) -> Path:
        """The copy of the tracked files."""
        return self.work / "source"

    @property
    def packages(self) -> Path:
        """The directory of the finished packages."""
        return self.work / "dist"

    def programs(self, platform: Platform) -> Path:
        """Returns the directory of a platform's executables."""
        return self.work / str(platform)

    def build(self) -> None:
        """Builds all packages."""
        self.packages.mkdir()
        copy_tracked(ROOT, self.source)
        copy_python_headers(self.work / "include")
        for project in ("python", "python-ray"):
            shutil.copy(self.source / "LICENSE", self.source / "clients" / project)
        announce("the source distribution and mobula-ray")
        self.hatch("python", "sdist")
        self.hatch("python-ray", "wheel")
        (self.source / licenses.NAME).write_text(licenses.third_party(self.source), encoding="utf-8")
        # Only the packages with executables need it.
        shutil.copy(self.source / licenses.NAME, self.source / "clients/python")
        for platform in PLATFORMS:
            announce(f"{platform}: the executables, the archive and the wheels")
            self.build_archive(platform)
            for wheel in platform.wheels:
                self.build_wheel(platform, wheel)
        announce("the npm packages")
        self.build_npm_packages()
        write_checksums(self.packages)

    def build_archive(self, platform: Platform) -> None:
        """Compiles a platform's executables, and packs them."""
        programs = self.programs(platform)
        flags = f"-ldflags=-s -w -X main.version={self.build_version}"
        run("go", "build", flags, "-o", f"{programs}/", *PROGRAMS, cwd=self.source, env=platform.go_environment())
        files = [*programs.iterdir(), self.source / "LICENSE", self.source / licenses.NAME]
        write_archive(self.packages / f"mobula-{self.version}-{platform}.tar.gz", files, self.time)

    def build_wheel(self, platform: Platform, wheel: Wheel) -> None:
        """Builds a wheel around the platform's executable. clients/python/hatch_build.py describes the variables."""
        compiler = [
            sys.executable,
            "-m",
            "ziglang",
            "cc",
            f"--target={wheel.zig_target}",
            "-mcpu=baseline",
            "-s",
            f"-I{self.work / 'include'}",
        ]
        self.hatch(
            "python",
            "wheel",
            MOBULA_BUILD_BINARY=str(self.programs(platform) / "mobula"),
            MOBULA_BUILD_PLATFORM=wheel.tag,
            MOBULA_BUILD_CC=shlex.join(compiler) if wheel.zig_target else "",
            MOBULA_PURE_PYTHON="" if wheel.zig_target else "1",
            CFLAGS="",
            ZIG_GLOBAL_CACHE_DIR=str(ROOT / ".bin/zig-cache"),
        )

    def hatch(self, project: str, target: str, **variables: str) -> None:
        """Builds a wheel or the source distribution of a Python project in clients/."""
        env = {"SOURCE_DATE_EPOCH": str(self.time), **variables}
        run(
            sys.executable,
            "-m",
            "hatchling",
            "build",
            "-t",
            target,
            "-d",
            self.packages,
            cwd=self.source / "clients" / project,
            env=env,
        )

    def build_npm_packages(self) -> None:
        """Compiles the TypeScript client, and packs it and each platform's executable."""
        client = self.source / "clients/typescript"
        (client / "node_modules").symlink_to(ROOT / "clients/typescript/node_modules")
        run("npm", "run", "build", cwd=client)
        programs = [f"{platform.npm}={self.programs(platform) / 'mobula'}" for platform in PLATFORMS]
        run("node", "pack.js", self.packages, *programs, cwd=client)


def copy_python_headers(target: Path) -> None:
    """Copies this Python's headers.

    They serve both architectures, whose types in the limited API have the same sizes.
    """
    headers = Path(sysconfig.get_path("include"))
    if not (headers / "Python.h").is_file():
        raise ReleaseError(
            f"Python's headers are not in {headers}: install them, such as with Debian's package python3-dev"
        )
    shutil.copytree(headers, target)
    # Debian's pyconfig.h only includes the file of the target's architecture, and just this machine's file is
    # installed.
    configuration = headers.parent / (sysconfig.get_config_var("MULTIARCH") or "") / headers.name / "pyconfig.h"
    if configuration.is_file():
        shutil.copy(configuration, target)


def announce(step: str) -> None:
    """Prints what is built next."""
    print(f"==> release: {step}", flush=True)


def main() -> None:
    """Builds the release, and lists its files. Raises ReleaseError."""
    if sys.platform != "linux" or sys.version_info[:2] != OLDEST_PYTHON:
        raise ReleaseError(
            "a release needs Linux and Python 3.11, because the extension runs on no Python older than its headers: "
            "remove .venv-release, and run make release PYTHON=python3.11"
        )
    os.umask(0o022)  # Packages record the permissions of their files.
    dist = ROOT / "dist"
    with tempfile.TemporaryDirectory(prefix="mobula-release-") as work:
        release = Release(Path(work), read_version(ROOT), build_version(ROOT), commit_time(ROOT))
        release.build()
        if dist.exists():
            shutil.rmtree(dist)
        shutil.move(release.packages, dist)
    for file in sorted(dist.iterdir()):
        print(f"{file.stat().st_size / 1e6:6.1f} MB  {file.relative_to(ROOT)}")
    if has_changes(ROOT):
        print("warning: these packages contain uncommitted changes", file=sys.stderr)


if __name__ == "__main__":
    try:
        main()
    except ReleaseError as error:
        sys.exit(f"release: {error}")
