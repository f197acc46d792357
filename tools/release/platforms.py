"""The platforms of a release, and their names in each tool."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Wheel:
    """One wheel of a platform."""

    tag: str
    """The platform tag."""
    zig_target: str | None = None
    """The target for which the C extension is compiled. None means that the wheel has no extension."""


@dataclass(frozen=True, slots=True)
class Platform:
    """An operating system and an architecture.

    `system` and `arch` are Go's names, and `npm` is Node.js's name for the pair.
    """

    system: str
    arch: str
    npm: str
    wheels: tuple[Wheel, ...]

    def __str__(self) -> str:
        return f"{self.system}-{self.arch}"

    def go_environment(self) -> dict[str, str]:
        """Returns the variables with which Go builds for this platform, whatever the user's own settings are."""
        return {
            "GOOS": self.system, "GOARCH": self.arch, "GOAMD64": "v1", "GOARM64": "v8.0", "CGO_ENABLED": "0",
            "GOFLAGS": "-trimpath -buildvcs=false", "GOWORK": "off",
        }  # fmt: skip


def _linux_wheels(machine: str) -> tuple[Wheel, ...]:
    """The extension is linked with glibc, so musl gets a wheel of its own."""
    return Wheel(f"manylinux_2_17_{machine}.manylinux2014_{machine}", f"{machine}-linux-gnu.2.17"), Wheel(
        f"musllinux_1_1_{machine}"
    )


# No test can load an extension for macOS, so those wheels have none. Go 1.27 needs macOS 13.
PLATFORMS = (
    Platform("linux", "amd64", "linux-x64", _linux_wheels("x86_64")),
    Platform("linux", "arm64", "linux-arm64", _linux_wheels("aarch64")),
    Platform("darwin", "amd64", "darwin-x64", (Wheel("macosx_13_0_x86_64"),)),
    Platform("darwin", "arm64", "darwin-arm64", (Wheel("macosx_13_0_arm64"),)),
)

PROGRAMS = ("./cmd/mobula", "./codegen/cmd/mobula-gen")
"""The Go packages whose executables are in each archive."""
