"""tools/cached-link.sh, with Go's own linker."""

import subprocess
from pathlib import Path

import pytest
from project import ROOT, write


def source(text):
    return {"main.go": f'package main\nvar suffix string\nfunc main() {{ print("{text}", suffix) }}'}


@pytest.fixture(autouse=True)
def _module():
    """Writes a program, and a linker that counts its runs.

    The script toolexec.sh passes that linker to the script instead of Go's.
    """
    here = Path.cwd()
    link = f'#!/bin/sh\n[ "$1" = -V=full ] || echo >>"{here}/links"\nexec "$LINK" "$@"'
    toolexec = f"""if [[ $3 == */link ]]; then export LINK=$3; set -- "$1" "$2" "{here}/link" "${{@:4}}"; fi
        exec "{ROOT}/tools/cached-link.sh" "$@" """
    write(
        source("first")
        | {"go.mod": "module example.com/it\ngo 1.26", "links": "", "link": link, "toolexec.sh": toolexec}
    )
    Path("link").chmod(0o755)


def build(*flags, cache="cache", mebibytes=100):
    """Builds and runs the program. Returns its output, and the number of links so far."""
    Path("it").unlink(missing_ok=True)
    here = Path.cwd()
    subprocess.run(
        ["go", "build", f"-toolexec=bash '{here}/toolexec.sh' '{here / cache}' {mebibytes}", *flags], check=True
    )
    return subprocess.check_output(["./it"], stderr=subprocess.STDOUT, text=True), len(Path("links").read_text())


def test_a_program_is_linked_again_only_if_its_source_or_its_flags_change():
    assert build() == build() == ("first", 1)
    write(source("second"))
    assert build() == ("second", 2)
    assert build("-ldflags=-X main.suffix=!") == ("second!", 3)


def test_a_build_id_of_the_user_is_not_a_key():
    assert build("-ldflags=-buildid=fixed") == ("first", 1)
    write(source("second"))
    assert build("-ldflags=-buildid=fixed") == ("second", 2)


def test_a_damaged_program_is_replaced():
    build()
    (kept,) = Path("cache").iterdir()
    kept.write_bytes(kept.read_bytes()[:1000])
    assert build() == build() == ("first", 2)


def test_a_directory_that_cannot_be_used_is_ignored():
    assert build(cache="go.mod/cache") == ("first", 1)


def test_the_oldest_program_is_deleted_above_the_limit():
    build()
    (kept,) = Path("cache").iterdir()
    write(source("second"))
    limit = kept.stat().st_size // 2**20 + 1
    assert build(mebibytes=limit) == build(mebibytes=limit) == ("second", 2)
    assert not kept.exists()
