"""Tests of the release tool's parts. They build no package."""

from __future__ import annotations

import os
import shutil
import tarfile
from pathlib import Path

import pytest
from archives import write_archive
from licenses import read_licenses
from source import ROOT, VERSIONS, build_version, copy_version, read_version
from steps import ReleaseError, run


@pytest.fixture
def versioned(tmp_path: Path) -> Path:
    """A copy of the files that state the version."""
    for name, _ in VERSIONS:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, tmp_path / name)
    return tmp_path


def replace(file: Path, old: str, new: str) -> None:
    file.write_text(file.read_text(encoding="utf-8").replace(old, new), encoding="utf-8")


@pytest.mark.parametrize("name", sorted(dict(VERSIONS)))
def test_a_package_with_another_version_is_refused(versioned: Path, name: str) -> None:
    replace(versioned / name, read_version(ROOT), "99.0.0")
    with pytest.raises(ReleaseError, match=f"{name}: 99.0.0"):
        read_version(versioned)


def test_a_version_that_python_and_npm_spell_differently_is_refused(versioned: Path) -> None:
    for name in dict(VERSIONS):
        replace(versioned / name, read_version(ROOT), "99.0.0-rc.1")
    with pytest.raises(ReleaseError, match="three numbers"):
        read_version(versioned)


def test_the_version_is_set_in_one_place(versioned: Path) -> None:
    replace(versioned / "internal/version/version.go", read_version(ROOT), "99.0.0")
    copy_version(versioned)
    assert read_version(versioned) == "99.0.0"
    for name in dict(VERSIONS):
        assert (versioned / name).read_text().replace("99.0.0", read_version(ROOT)) == (ROOT / name).read_text()


def test_different_sources_have_different_versions(tmp_path: Path) -> None:
    root = tmp_path / "mobula"
    release = read_version(ROOT)
    for name in ("tools/version.sh", "internal/version/version.go", "go.mod"):
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, root / name)

    def commit(directory: Path) -> str:
        for command in (
            "init",
            "add .",
            "-c user.name=test -c user.email=test@example.com -c commit.gpgsign=false commit -m test",
        ):
            run("git", *command.split(), cwd=directory)
        return run("git", "rev-parse", "HEAD", cwd=directory)[:12]

    def after_a_change() -> str:
        replace(root / "internal/version/version.go", "package version", "\npackage version")
        return build_version(root)

    without_git = [build_version(root), after_a_change()]
    commit(tmp_path)
    assert build_version(root) == without_git[-1], "a repository around the sources is not theirs"
    assert f"v{release}+{commit(root)}" == build_version(root)
    (root / "internal/embedded.html").touch()
    versions = {*without_git, build_version(root), after_a_change(), after_a_change()}
    assert run("tools/version.sh", cwd=root, env={"CDPATH": "."}).strip() in versions
    assert len(versions) == 5 and all(version.startswith(f"v{release}+source.") for version in versions)


def test_a_module_without_a_licence_is_refused(tmp_path: Path) -> None:
    (tmp_path / "license.go").write_text("package license")
    with pytest.raises(ReleaseError, match="no licence file"):
        read_licenses(tmp_path)


def test_an_archive_does_not_depend_on_the_times_and_the_umask_of_its_files(tmp_path: Path) -> None:
    program = tmp_path / "program"
    archive = tmp_path / "tool-1.tar.gz"
    program.write_text("code")
    built = []
    for mode in (0o700, 0o775):
        program.chmod(mode)
        os.utime(program, (mode, mode))
        write_archive(archive, [program], time=1_000_000)
        built.append(archive.read_bytes())
    assert built[0] == built[1]
    with tarfile.open(archive) as tar:
        assert [(entry.name, entry.mode, entry.mtime) for entry in tar] == [("tool-1/program", 0o755, 1_000_000)]
