"""uv.lock, from which make installs the environments."""

import re

from support.environments import locked

from .environments import MANIFEST, PROJECT, run


def test_the_lock_file_matches_the_dependency_groups():
    # If this fails, run `make python-lock`. The index is named, because the user may have chosen a mirror.
    run("uv", "lock", "--check", "--offline", "--default-index=https://pypi.org/simple", cwd=PROJECT)


def test_the_lock_file_names_no_mirror():
    hosts = set(re.findall(r"://([^/]*)", (PROJECT / "uv.lock").read_text()))
    assert hosts == {"pypi.org", "files.pythonhosted.org"}


def test_the_group_of_the_image_lists_all_that_it_depends_on():
    listed = {pin.replace("_", "-") for pin in MANIFEST["dependency-groups"]["image"]}
    assert {line.split()[0] for line in locked("image")} == listed
