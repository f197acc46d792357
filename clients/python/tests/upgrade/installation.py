"""Installs the clients of a release for the programs in testdata, and runs those programs."""

import json
import shutil
import subprocess
import sysconfig
import venv
from pathlib import Path

from support.eventually import SECONDS
from support.nodes import environment

ROOT = Path(__file__).resolve().parents[4]
PROGRAMS = Path(__file__).resolve().with_name("testdata")


class Release:
    """The mobula program of a release, its built source tree, and the Go program that was compiled with it."""

    def __init__(self, binary, source, directory):
        self.binary = binary
        self.source = source
        self.go_program = directory / "journal"
        package = f"./{PROGRAMS.relative_to(ROOT)}/go"
        subprocess.run(["go", "build", "-buildvcs=false", "-o", self.go_program, package], cwd=source, check=True)

    @classmethod
    def from_history(cls, binary, directory):
        """Builds the commit with which the program's name ends. It uses the npm packages of that commit."""
        source = directory / "source"
        source.mkdir()
        archive = subprocess.check_output(["git", "archive", binary.rpartition("-")[2]], cwd=ROOT)
        subprocess.run(["tar", "-x"], input=archive, cwd=source, check=True)
        shutil.copytree(PROGRAMS, source / PROGRAMS.relative_to(ROOT), dirs_exist_ok=True)
        for arguments in ["ci", "--ignore-scripts", "--no-audit", "--no-fund"], ["run", "--silent", "build"]:
            subprocess.run(["npm", *arguments], cwd=source / "clients/typescript", check=True)
        return cls(binary, source, directory)


class Installation:
    """A virtual environment, an npm project and a Go program. As on a user's machine, an upgrade keeps their paths."""

    def __init__(self, directory):
        self.directory = directory
        shutil.copytree(PROGRAMS, directory)
        (directory / "typescript/package.json").write_text('{"type": "module"}')
        venv.create(directory / "venv", symlinks=True)
        self.python = directory / "venv/bin/python"
        self._binary = directory / "mobula"  # Serve stores this path for its proxy.
        self._packages = next(directory.glob("venv/lib/python*/site-packages"))
        # Python does not read the .pth files of that folder, so the editable installation there stays hidden.
        (self._packages / "dependencies.pth").write_text(sysconfig.get_path("purelib"))

    def install(self, release):
        self._binary.unlink(missing_ok=True)
        self._binary.symlink_to(release.binary)
        npm_package = self.directory / "typescript/node_modules/mobula"
        for earlier in self._packages / "mobula", npm_package:
            shutil.rmtree(earlier, ignore_errors=True)
        shutil.copytree(
            release.source / "clients/python/src/mobula",
            self._packages / "mobula",
            ignore=shutil.ignore_patterns("_bin", "__pycache__"),
        )
        shutil.copytree(release.source / "clients/typescript/dist", npm_package / "dist")
        shutil.copy(release.source / "clients/typescript/package.json", npm_package)
        (npm_package / "node_modules").symlink_to(release.source / "clients/typescript/node_modules")
        (self.directory / "go/journal").unlink(missing_ok=True)
        shutil.copy(release.go_program, self.directory / "go/journal")

    def run(self, node, *command, text=""):
        """Returns the output of a driver that must succeed."""
        done = subprocess.run(
            command,
            input=text,
            cwd=self.directory,
            env=environment(MOBULA_ADDRESS=str(node.directory), MOBULA_BINARY=str(self._binary)),
            capture_output=True,
            text=True,
            timeout=2 * SECONDS,
            check=False,
        )
        assert done.returncode == 0, f"{command}: {done.stderr}"
        return done.stdout

    def journal(self, node, language, argument, entries):
        """Runs the program `journal` of a language."""
        command = {
            "go": ["go/journal"],
            "python": [self.python, "python/journal.py"],
            "typescript": ["node", "typescript/journal.js"],
        }[language]
        return json.loads(self.run(node, *command, argument, text=json.dumps(entries)))
