"""Builds the image of deploy/Dockerfile without Docker and without root.

The result is an archive for `docker load` and `ctr images import`.

The first layer has the Debian packages of packages.txt, and the dependency group "image" of the Python client. It is
cached. The second layer has Mobula.

Debian's packages come from this machine's apt sources, so the machine must run Debian 12. They are unpacked, and their
installation scripts do not run. The image therefore has no package manager, and write_system_files does what the
scripts would have done.
"""

import argparse
import hashlib
import io
import json
import os
import platform
import shlex
import shutil
import subprocess
import sys
import tarfile
import tempfile
import tomllib
from collections.abc import Collection
from pathlib import Path

HERE = Path(__file__).resolve().parent
CHECKOUT = HERE.parent.parent
ENVIRONMENT = "opt/mobula"
HOME = "home/mobula"
UID = 1000
# Every file gets this time, so that a layer with the same contents has the same digest.
MODIFIED = 1_700_000_000
# Documentation and translations, which Debian's slim images leave out too. The copyright files stay.
UNUSED = ("usr/share/info", "usr/share/lintian", "usr/share/locale", "usr/share/man")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", type=Path, required=True, help="the mobula program")
    parser.add_argument("--cache", type=Path, required=True, help="directory that keeps the first layer")
    parser.add_argument("--name", required=True, help="name and tag of the image")
    parser.add_argument("--output", type=Path, required=True)
    options = parser.parse_args()
    if platform.freedesktop_os_release().get("VERSION_CODENAME") != "bookworm":
        sys.exit("This needs Debian 12. On another system, run: docker build --file deploy/Dockerfile .")
    os.umask(0o022)
    base = cached_base(options.cache.resolve())
    with tempfile.TemporaryDirectory(prefix="mobula-image-") as temporary:
        work = Path(temporary)
        layer = mobula_layer(base / "root", options.binary.resolve(), work)
        write_image(options.output, options.name, [base / "layer.tar", layer], dockerfile_settings())
    print(
        f"{options.output} has the image {options.name}: {options.output.stat().st_size / 1e6:.0f} MB, not compressed"
    )


def cached_base(cache: Path) -> Path:
    """Returns a directory with the first layer as layer.tar, and unpacked in root."""
    pins = tomllib.loads((CHECKOUT / "clients/python/pyproject.toml").read_text())["dependency-groups"]["image"]
    inputs = b"".join((HERE / name).read_bytes() for name in ("build.py", "packages.txt")) + " ".join(pins).encode()
    base = cache / hashlib.sha256(inputs).hexdigest()[:16]
    if (base / "layer.tar").exists():
        return base
    shutil.rmtree(base, ignore_errors=True)
    root = base / "root"
    unpack_debian(root)
    write_system_files(root)
    install(root, root, pins)
    compile_python(root, root, "usr/lib/python3.11")
    write_layer(base / "unfinished.tar", root)
    (base / "unfinished.tar").rename(base / "layer.tar")
    return base


def unpack_debian(root: Path) -> None:
    """Unpacks the listed packages with all that they depend on."""
    listed = [line for line in (HERE / "packages.txt").read_text().splitlines() if not line.startswith("#")]
    for name in ("bin", "lib", "lib64", "sbin"):
        (root / "usr" / name).mkdir(parents=True)
        (root / name).symlink_to(f"usr/{name}")
    with tempfile.TemporaryDirectory() as downloads:
        # With an empty status file, apt takes no package as installed.
        settings = [
            "Dir::State::status=/dev/null",
            "Dir::Cache::pkgcache=",
            f"Dir::Cache::archives={downloads}",
            "Debug::NoLocking=1",
        ]
        apt = ["apt-get", "-qq", "-oAPT::Sandbox::User=root", *(f"-o{setting}" for setting in settings)]
        subprocess.run(
            [
                *apt,
                "install",
                "--download-only",
                "--no-install-recommends",
                "base-files",
                "libc-bin",
                "netbase",
                *listed,
            ],
            check=True,
        )
        for package in sorted(Path(downloads).glob("*.deb")):
            if package.name.startswith(("debconf_", "dpkg_", "perl-base_")):  # Only installation scripts use them.
                continue
            files = subprocess.run(["dpkg-deb", "--fsys-tarfile", package], check=True, stdout=subprocess.PIPE).stdout
            subprocess.run(
                ["tar", "--extract", "--keep-directory-symlink", "--no-same-owner", "--directory", root],
                input=files,
                check=True,
            )
    for name in UNUSED:
        shutil.rmtree(root / name, ignore_errors=True)
    for path in root.glob("usr/share/doc/**/*"):
        if path.is_file() and path.name != "copyright":
            path.unlink()


def write_system_files(root: Path) -> None:
    """Adds the users, the trusted certificates, and an empty Python environment."""
    certificates = sorted(root.glob("usr/share/ca-certificates/mozilla/*.crt"))
    files = {
        "etc/passwd": f"root:x:0:0:root:/root:/bin/bash\nmobula:x:{UID}:0::/{HOME}:/bin/bash\n",
        "etc/group": "root:x:0:\n",
        "etc/nsswitch.conf": "passwd: files\ngroup: files\nhosts: files dns\n",
        "etc/ssl/certs/ca-certificates.crt": "\n".join(path.read_text() for path in certificates),
        f"{ENVIRONMENT}/pyvenv.cfg": "home = /usr/bin\ninclude-system-site-packages = false\n",
    }
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    for name, mode in ((HOME, 0o770), ("tmp", 0o1777), ("var/tmp", 0o1777), (f"{ENVIRONMENT}/bin", 0o755)):
        (root / name).mkdir(parents=True, exist_ok=True)
        (root / name).chmod(mode)
    for name in ("python", "python3"):
        (root / ENVIRONMENT / "bin" / name).symlink_to("/usr/bin/python3")


def mobula_layer(base: Path, binary: Path, work: Path) -> Path:
    """Builds Mobula's two wheels, and returns a layer in which they are installed."""
    projects = [CHECKOUT / "clients/python", CHECKOUT / "clients/python-ray"]
    wheel = [
        sys.executable,
        "-m",
        "pip",
        "wheel",
        "--quiet",
        "--disable-pip-version-check",
        "--no-deps",
        "--no-build-isolation",
    ]
    subprocess.run(
        [*wheel, "--wheel-dir", work, *projects], check=True, env={**os.environ, "MOBULA_BUILD_BINARY": str(binary)}
    )
    install(base, work / "root", [str(path) for path in sorted(work.glob("*.whl"))])
    write_layer(work / "layer.tar", work / "root")
    return work / "layer.tar"


def install(base: Path, root: Path, requirements: list[str]) -> None:
    """Installs Python packages into the environment below root.

    They are for the Python of the first layer, which is unpacked in base.
    """
    packages = f"{ENVIRONMENT}/lib/python3.11/site-packages"
    pip = [
        sys.executable,
        "-m",
        "pip",
        "install",
        "--quiet",
        "--disable-pip-version-check",
        "--root-user-action=ignore",
    ]
    only_these = ["--no-deps", "--no-compile", "--only-binary=:all:", "--python-version=3.11"]
    subprocess.run([*pip, *only_these, "--target", root / packages, *requirements], check=True)
    (root / ENVIRONMENT / "bin").mkdir(exist_ok=True)
    for script in (root / packages / "bin").iterdir():  # pip has written this machine's Python into the first line.
        command = root / ENVIRONMENT / "bin" / script.name
        command.write_text(f"#!/{ENVIRONMENT}/bin/python\n" + script.read_text().partition("\n")[2])
        command.chmod(0o755)
    shutil.rmtree(root / packages / "bin")
    for origin in (root / packages).glob("*.dist-info/direct_url.json"):  # It has the path of a temporary directory.
        origin.unlink()
    compile_python(base, root, packages)


def compile_python(base: Path, root: Path, directory: str) -> None:
    """Writes bytecode files, without which every worker would compile its imports again."""
    libraries = ":".join(str(path) for path in base.glob("usr/lib/*-linux-gnu"))
    command = [
        str(base / "usr/bin/python3.11"),
        "-B",
        "-m",
        "compileall",
        "-q",
        "--invalidation-mode=checked-hash",
        "-d",
        f"/{directory}",
    ]
    subprocess.run([*command, root / directory], check=True, env={"LD_LIBRARY_PATH": libraries})


def write_layer(layer: Path, root: Path) -> None:
    """Archives a directory.

    The image's user owns its home and the Python environment, so that pip can install more packages.
    """

    def normalize(entry: tarfile.TarInfo) -> tarfile.TarInfo:
        entry.uid = UID if entry.name.startswith((HOME, ENVIRONMENT)) else 0
        entry.gid = 0
        entry.uname = ""
        entry.gname = ""
        entry.mtime = MODIFIED
        return entry

    with tarfile.open(layer, "w") as archive:
        for path in sorted(root.iterdir()):
            archive.add(path, path.name, filter=normalize)


def dockerfile_settings() -> dict[str, object]:
    """Returns the user, the working directory, the variables and the command that the Dockerfile sets."""
    lines = (HERE.parent / "Dockerfile").read_text().splitlines()
    instructions = {name: value for name, _, value in (line.partition(" ") for line in lines)}
    return {
        "User": instructions["USER"],
        "WorkingDir": instructions["WORKDIR"],
        "Env": [variable for line in lines if line.startswith("ENV ") for variable in shlex.split(line)[1:]],
        "Cmd": json.loads(instructions["CMD"]),
    }


def write_image(output: Path, name: str, layers: Collection[Path], settings: dict[str, object]) -> None:
    """Writes an archive in the format of `docker save`."""
    digests = []
    for layer in layers:
        with layer.open("rb") as file:
            digests.append(hashlib.file_digest(file, "sha256").hexdigest())
    architecture = {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]
    rootfs = {"type": "layers", "diff_ids": [f"sha256:{digest}" for digest in digests]}
    config = json.dumps({"architecture": architecture, "os": "linux", "config": settings, "rootfs": rootfs}).encode()
    config_name = hashlib.sha256(config).hexdigest() + ".json"
    manifest = json.dumps(
        [{"Config": config_name, "RepoTags": [name], "Layers": [f"{digest}.tar" for digest in digests]}]
    ).encode()
    output.parent.mkdir(parents=True, exist_ok=True)
    with tarfile.open(output, "w") as archive:
        for layer, digest in zip(layers, digests, strict=True):
            archive.add(layer, f"{digest}.tar")
        for member, data in ((config_name, config), ("manifest.json", manifest)):
            entry = tarfile.TarInfo(member)
            entry.size = len(data)
            archive.addfile(entry, io.BytesIO(data))


if __name__ == "__main__":
    main()
