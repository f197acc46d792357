"""tools/buf-breaking.sh, with this repository's buf.yaml."""

import re
import subprocess
from pathlib import Path

import pytest
from project import ROOT, commit

CONFIGURATION = (ROOT / "buf.yaml").read_text()


def schema(*fields):
    body = "".join(f"string {name} = {number};" for number, name in enumerate(fields, 1))
    return {"proto/it/v1/it.proto": f'syntax = "proto3"; package it.v1; message Task {{ {body} }}'}


def compare(*releases):
    return subprocess.run([ROOT / "tools/buf-breaking.sh", "main", *releases], capture_output=True, text=True)


@pytest.mark.parametrize("place", ["buf.yaml", "proto/buf.yaml"])
def test_a_field_that_main_has_removed_since_a_release_is_found(place):
    release = commit(schema("id", "name") | {place: CONFIGURATION if place == "buf.yaml" else "version: v2"})
    Path(place).unlink()
    later = commit(schema("id", "name", "added") | {"buf.yaml": CONFIGURATION})
    assert compare(release, later).returncode == 0
    commit(schema("id"))
    done = compare(release)
    assert done.returncode == 1 and re.search('field "2" with name "name" .* was deleted', done.stdout)


def test_a_field_that_only_main_has_is_protected_too():
    release = commit(schema("id") | {"buf.yaml": CONFIGURATION})
    commit(schema("id", "name"))
    subprocess.run(["git", "checkout", "--quiet", release], check=True)
    assert "those of refs/heads/main" in compare(release).stderr


def test_a_release_that_a_complete_clone_lacks_is_an_error():
    commit(schema("id") | {"buf.yaml": CONFIGURATION})
    done = compare("0123abc")
    assert done.returncode == 1 and "0123abc is not a commit" in done.stderr
