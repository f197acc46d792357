"""What the packages in dist/ contain, for every platform. `make release-test` builds them first."""

from __future__ import annotations

import functools
import json
import platform as host
import re
import shutil
import struct
import tarfile
import zipfile
from pathlib import Path

import pytest
from platforms import PLATFORMS, Platform
from source import ROOT, build_version, read_version
from steps import run

DIST = ROOT / "dist"
VERSION = read_version(ROOT)
LICENSE = (ROOT / "LICENSE").read_bytes()
LINUX = [platform for platform in PLATFORMS if platform.system == "linux"]
MACOS = [platform for platform in PLATFORMS if platform.system == "darwin"]
MACHINES = {"amd64": "x86_64", "arm64": "aarch64"}
ELF_MACHINES = {"amd64": "X86-64", "arm64": "AArch64"}
MACH_O_MAGIC = 0xFEEDFACF
MACH_O_CPUS = {"amd64": 0x01000007, "arm64": 0x0100000C}


@functools.cache
def contents(name: str) -> dict[str, bytes]:
    """Returns the files of a package by their paths. The paths in a tar file lose their first folder."""
    if name.endswith(".whl"):
        with zipfile.ZipFile(DIST / name) as wheel:
            return {path: wheel.read(path) for path in wheel.namelist()}
    with tarfile.open(DIST / name) as tar:
        return {entry.name.partition("/")[2]: file.read() for entry in tar if (file := tar.extractfile(entry))}


def archive(platform: Platform) -> dict[str, bytes]:
    return contents(f"mobula-{VERSION}-{platform}.tar.gz")


def wheel_names(platform: Platform) -> list[str]:
    return [
        f"mobula-{VERSION}-{'cp311-abi3' if wheel.zig_target else 'py3-none'}-{wheel.tag}.whl"
        for wheel in platform.wheels
    ]


def readelf(content: bytes, directory: Path) -> str:
    (directory / "file").write_bytes(content)
    return run(
        "readelf",
        "--file-header",
        "--program-headers",
        "--dynamic",
        "--version-info",
        "file",
        cwd=directory,
        env={"LC_ALL": "C"},
    )


def test_the_release_has_exactly_these_files_with_their_checksums() -> None:
    expected = {f"mobula-{VERSION}.tar.gz", f"mobula-{VERSION}.tgz", f"mobula_ray-{VERSION}-py3-none-any.whl"}
    for platform in PLATFORMS:
        expected |= {
            f"mobula-{VERSION}-{platform}.tar.gz",
            f"mobula-{platform.npm}-{VERSION}.tgz",
            *wheel_names(platform),
        }
    assert {file.name for file in DIST.iterdir()} == expected | {"SHA256SUMS"}
    checked = run("sha256sum", "--check", "--strict", "SHA256SUMS", cwd=DIST, env={"LC_ALL": "C"})
    assert set(checked.splitlines()) == {f"{name}: OK" for name in expected}


@pytest.mark.parametrize("platform", LINUX, ids=str)
@pytest.mark.parametrize("program", ["mobula", "mobula-gen"])
def test_a_linux_executable_is_static_and_has_its_architecture(
    platform: Platform, program: str, tmp_path: Path
) -> None:
    headers = readelf(archive(platform)[program], tmp_path)
    assert re.search(rf"Machine: .*{ELF_MACHINES[platform.arch]}", headers)
    assert "INTERP" not in headers and "There is no dynamic section" in headers


@pytest.mark.parametrize("platform", MACOS, ids=str)
@pytest.mark.parametrize("program", ["mobula", "mobula-gen"])
def test_a_macos_executable_has_its_architecture(platform: Platform, program: str) -> None:
    assert struct.unpack_from("<II", archive(platform)[program]) == (MACH_O_MAGIC, MACH_O_CPUS[platform.arch])


@pytest.mark.parametrize("platform", LINUX, ids=str)
def test_a_linux_executable_prints_the_version(platform: Platform, tmp_path: Path) -> None:
    machine = MACHINES[platform.arch]
    emulator = []
    if machine != host.machine():
        emulator = [shutil.which(f"qemu-{machine}-static") or pytest.skip(f"qemu-{machine}-static is not on PATH")]
    program = tmp_path / "mobula"
    program.write_bytes(archive(platform)["mobula"])
    program.chmod(0o755)
    printed = json.loads(run(*emulator, program, "version", "--json", cwd=tmp_path))
    assert (printed["version"], printed["platform"]) == (build_version(ROOT), f"linux/{platform.arch}")


@pytest.mark.parametrize("platform", LINUX, ids=str)
def test_an_extension_needs_no_more_than_its_wheel_says(platform: Platform, tmp_path: Path) -> None:
    (name,) = [name for name in wheel_names(platform) if "-abi3-manylinux_2_17_" in name]
    headers = readelf(contents(name)["mobula/_fast.abi3.so"], tmp_path)
    assert re.search(rf"Machine: .*{ELF_MACHINES[platform.arch]}", headers)
    assert "libc.so.6" in headers and set(re.findall(r"Shared library: \[(.*)\]", headers)) <= {
        "libc.so.6",
        "libpthread.so.0",
    }
    assert max(int(minor) for minor in re.findall(r"GLIBC_2\.(\d+)", headers)) <= 17


@pytest.mark.parametrize("platform", PLATFORMS, ids=str)
def test_the_packages_of_a_platform_have_the_same_executable_and_licences(platform: Platform) -> None:
    files = archive(platform)
    assert set(files) == {"mobula", "mobula-gen", "LICENSE", "LICENSE-THIRD-PARTY"}
    assert files["LICENSE"] == LICENSE
    for expected in (b"The Go Authors", b"github.com/hashicorp/raft@", b"Mozilla Public License", b"svelte"):
        assert expected in files["LICENSE-THIRD-PARTY"]
    npm = contents(f"mobula-{platform.npm}-{VERSION}.tgz")
    licences = f"mobula-{VERSION}.dist-info/licenses"
    assert [name for name in ("mobula", "LICENSE", "LICENSE-THIRD-PARTY") if npm[name] != files[name]] == []
    package = json.loads(npm["package.json"])
    assert (package["version"], [*package["os"], *package["cpu"]]) == (VERSION, platform.npm.split("-"))
    for name in wheel_names(platform):
        wheel = contents(name)
        places = {"mobula": "mobula/_bin", "LICENSE": licences, "LICENSE-THIRD-PARTY": licences}
        assert [file for file, folder in places.items() if wheel[f"{folder}/{file}"] != files[file]] == []
        assert any(path.endswith(".so") for path in wheel) == ("-abi3-" in name)


def test_the_packages_without_an_executable_have_the_licence() -> None:
    assert contents(f"mobula-{VERSION}.tar.gz")["LICENSE"] == LICENSE
    assert contents(f"mobula-{VERSION}.tgz")["LICENSE"] == LICENSE
    assert (
        contents(f"mobula_ray-{VERSION}-py3-none-any.whl")[f"mobula_ray-{VERSION}.dist-info/licenses/LICENSE"]
        == LICENSE
    )


def test_the_npm_client_asks_the_registry_for_no_package_of_mobula() -> None:
    package = json.loads(contents(f"mobula-{VERSION}.tgz")["package.json"])
    assert [
        name for kind in package if kind.lower().endswith("dependencies") for name in package[kind] if "mobula" in name
    ] == []
