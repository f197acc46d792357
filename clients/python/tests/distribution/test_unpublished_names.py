"""Nothing in the repository leads pip, npm or npx to one of Mobula's names in a registry, where others own those names
or could take them.
"""

from __future__ import annotations

import json
import re
import subprocess
import tomllib
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[4]

# A name is safe as a part of a path or a file name, and before the URL of a direct reference.
# It uses atomic groups, because possessive quantifiers on groups match wrongly before Python 3.11.5.
_NAME = r"""mobula(?>(?:[-_]\w+)*)(?>(?:\[[\w, ]+\])?)(?![\w/*:-]|\.\w| @ )"""
_INSTALLER = r"\b(?:pip[3x]?|uv(?: tool)?|poetry|conda|npm|pnpm|yarn|bun) (?:install|download|add|i)"
_RUNNER = r"\b(?:npx|uvx|bunx|pipx run|npm exec|pnpm dlx|yarn dlx)"
_ADVICE = re.compile(
    rf"""{_INSTALLER}(?: +[^\s`#;&|]+)*? +\\?['"]?{_NAME}"""
    rf"|{_RUNNER}(?: +-\S+)* +{_NAME}"
    rf"|\b[Ii]nstall (?:the package `*)?{_NAME}"
    r"|(?<![\w/.])mobula\[[a-z, ]+\](?! @ )"
)


@pytest.fixture(scope="module")
def files() -> dict[Path, str]:
    """The text of the repository's files, except this one."""
    names = subprocess.check_output(["git", "ls-files", "-z"], cwd=ROOT, text=True).split("\0")
    contents = {
        Path(name): path.read_bytes()
        for name in names
        if (path := ROOT / name).is_file() and not path.samefile(__file__)
    }
    return {path: data.decode(errors="replace") for path, data in contents.items() if b"\0" not in data}


def test_the_pattern_tells_names_from_paths() -> None:
    unsafe = [
        "pip install mobula",
        "pip install -U numpy 'mobula[data]'",
        "uv add mobula==0.1.0",
        "pip install --no-deps mobula-ray\\n",
        "npm i mobula-linux-x64",
        "npm install mobula@1",
        "npx -y mobula-gen x.ts",
        "Install the package mobula with pip",
        "needs mobula[otel].",
    ]
    safe = [
        ("pip install './mobula/clients/python[serve]'"),
        "pip install mobula_ray-*.whl",
        "npm install mobula-0.1.0.tgz",
        "pip uninstall mobula-ray",
        ("pip install 'mobula[data] @ git+https://HOST/mobula.git'"),
        "node_modules/.bin/mobula-gen x.ts",
        "pip install . && mobula up",
    ]
    assert [text for text in unsafe + safe if _ADVICE.search(text)] == unsafe


def test_no_text_advises_installing_by_name(files: dict[Path, str]) -> None:
    lines = ((path, line) for path, text in files.items() for line in text.splitlines() if "mobula" in line)
    assert [f"{path}: {found[0]}" for path, line in lines if (found := _ADVICE.search(line))] == []


def _dependencies(path: Path, text: str) -> list[str]:
    """Returns the dependencies that a file takes from a registry."""
    if path.name == "package.json":
        groups = [group for key, group in json.loads(text).items() if key.lower().endswith("dependencies")]
        return [name for group in groups for name, source in group.items() if not source.startswith(("file:", "git+"))]
    if path.name == "pyproject.toml":
        manifest = tomllib.loads(text)
        project = manifest.get("project", {})
        groups = [
            project.get("dependencies", []),
            *project.get("optional-dependencies", {}).values(),
            *manifest.get("dependency-groups", {}).values(),
        ]
        return [entry for group in groups for entry in group if isinstance(entry, str)]
    return text.splitlines() if path.suffix in (".txt", ".in") and "requirements" in str(path) else []


def test_no_package_depends_on_a_name(files: dict[Path, str]) -> None:
    assert [
        f"{path}: {entry}"
        for path, text in files.items()
        for entry in _dependencies(path, text)
        if re.match(_NAME, entry)
    ] == []
