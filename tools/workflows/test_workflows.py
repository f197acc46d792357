"""Checks what actionlint cannot know about the files in .github."""

import json
import os
import re
import shutil
import subprocess
import sys
import tomllib
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any

import pytest
import yaml
from jobs import JOBS, ROOT, divide

WORKFLOWS = {file.name: yaml.safe_load(file.read_text()) for file in (ROOT / ".github/workflows").iterdir()}


def output(*command: str | Path, cwd: Path = ROOT) -> str:
    return subprocess.check_output(command, cwd=cwd, text=True)


def listed(*names: str) -> list[str]:
    """Returns the stages that the runner would run for these names."""
    lines = output(sys.executable, "tools/stages/run.py", "--list", *names).splitlines()
    return [line.split()[0] for line in lines]


def run_list_step(workflow: str, job: str, checkout: Path, scratch: Path, **variables: str) -> Any:
    """Runs the step with the id "list" as GitHub does, and returns the value of its output."""
    (step,) = (step for step in WORKFLOWS[workflow]["jobs"][job]["steps"] if step.get("id") == "list")
    file = scratch / "output"
    file.write_text("")
    env = os.environ | variables | {"GITHUB_OUTPUT": str(file)}
    subprocess.run(["bash", "-eo", "pipefail", "-c", step["run"]], cwd=checkout, env=env, check=True)
    name, _, value = file.read_text().partition("=")
    assert name in WORKFLOWS[workflow]["jobs"][job]["outputs"]
    return json.loads(value)


def test_the_jobs_together_run_every_stage_of_ci_once(tmp_path: Path) -> None:
    jobs = run_list_step("ci.yml", "plan", ROOT, tmp_path, SINCE="")
    assert sorted(stage for job in jobs for stage in listed(*job["stages"].split())) == sorted(listed("ci"))
    assert {"run": ".ci/run ${{ matrix.job.stages }}"} in WORKFLOWS["ci.yml"]["jobs"]["stages"]["steps"]


def test_a_pull_request_gets_only_the_jobs_that_its_changes_need(tmp_path: Path) -> None:
    checkout = tmp_path / "checkout"
    for folder in (".ci", ".github", "tools/stages", "tools/workflows"):
        shutil.copytree(ROOT / folder, checkout / folder)
    shutil.copy(ROOT / ".gitignore", checkout)
    for command in ("init", "add .", "-c user.name=t -c user.email=t@example.com -c commit.gpgsign=false commit -m t"):
        output("git", *command.split(), cwd=checkout)
    assert run_list_step("ci.yml", "plan", checkout, tmp_path, SINCE="HEAD") == []

    (checkout / ".github/new.yml").touch()
    jobs = run_list_step("ci.yml", "plan", checkout, tmp_path, SINCE="HEAD")
    stages = {stage for job in jobs for stage in job["stages"].split()}
    assert "workflow-lint" in stages
    assert not {"libraries-test", "setup"} & stages


def test_the_weekly_jobs_run_every_slow_stage_once(tmp_path: Path) -> None:
    assert listed(*run_list_step("slow.yml", "list", ROOT, tmp_path)) == listed("slow", "search", "online")


def test_a_stage_that_no_pattern_matches_gets_its_own_job() -> None:
    assert divide(["test", "docs"], {"readme": ["test"], "lint": ["lint"]}) == {"readme": ["test"], "docs": ["docs"]}


def test_every_pattern_of_a_job_matches_a_stage() -> None:
    stages = listed("all")
    patterns = [pattern for patterns in tomllib.loads(JOBS.read_text()).values() for pattern in patterns]
    assert [pattern for pattern in patterns if not any(fnmatchcase(stage, pattern) for stage in stages)] == []


@pytest.mark.parametrize("name", sorted(WORKFLOWS))
def test_a_job_that_checks_out_the_code_can_only_read(name: str) -> None:
    assert WORKFLOWS[name]["permissions"] == {"contents": "read"}
    for job in WORKFLOWS[name]["jobs"].values():
        for step in job["steps"]:
            if step.get("uses", "").startswith("actions/checkout@"):
                assert "permissions" not in job
                assert step["with"]["persist-credentials"] is False


def test_the_manual_describes_every_workflow() -> None:
    manual = (ROOT / "docs/internals/workflows.md").read_text()
    assert sorted(re.findall(r"^\| `([\w-]+\.yml)` \|", manual, re.MULTILINE)) == sorted(WORKFLOWS)


@pytest.mark.parametrize(
    ("ecosystem", "lock", "left_out"),
    [("gomod", "go.sum", set()), ("npm", "package-lock.json", {"/tools/python"}), ("uv", "uv.lock", set())],
)
def test_dependabot_knows_every_lock_file(ecosystem: str, lock: str, left_out: set[str]) -> None:
    updates = yaml.safe_load((ROOT / ".github/dependabot.yml").read_text())["updates"]
    (directories,) = (entry["directories"] for entry in updates if entry["package-ecosystem"] == ecosystem)
    locked = {str(Path("/", file).parent) for file in output("git", "ls-files", f"*{lock}").splitlines()}
    assert set(directories) == locked - left_out
