"""`.ci/run --since`, on a small project and with the rules of this repository."""

import subprocess
from fnmatch import fnmatchcase
from pathlib import Path

import plan
import pytest
from project import ROOT, RUN, commit, define, run, write
from selection import Rules

RULES = """
[areas]
build = ["Makefile"]
tests = ["*_test.go"]
go = ["go/*"]
docs = ["docs/*"]
[sets]
code = ["go", "tests"]
[stages]
"uni?" = ["code"]
demo = ["go"]
site = ["docs/*.md"]
"""
STAGES = ("setup", "unit", "demo", "site", "unlisted")


@pytest.fixture
def base():
    define(dict.fromkeys(STAGES, "true"), setup='minutes = 1, queue = "setup"')
    return commit({".ci/paths.toml": RULES, ".gitignore": "/bin", "go/main.go": "package main", "docs/page.md": ""})


@pytest.mark.parametrize(
    ("path", "stages", "reason"),
    [
        ("go/main.go", {"unit", "demo"}, "site                     left out  it does not depend on go"),
        ("go/new_test.go", {"unit"}, "unit                     runs      go/new_test.go has changed"),
        ("docs/page.md", {"site"}, "it has no rule"),
        ("docs/picture.png", set(), "other stages need it"),
        ("unknown", set(STAGES), "unknown has changed, and it belongs to no area"),
    ],
)
@pytest.mark.parametrize("change", [write, commit])
def test_only_the_affected_stages_run(base, change, path, stages, reason, capsys):
    change({path: "changed"})
    assert set(run("--since", base)) == stages | {"setup", "unlisted"}
    assert reason in capsys.readouterr().out


def test_a_moved_file_affects_the_stages_of_both_places(base):
    Path("go/main.go").rename("docs/main.md")
    commit({})
    assert set(run("--since", base)) == set(STAGES)


def test_a_build_file_or_an_unknown_commit_runs_all_stages(base):
    assert run("--since", base) == {}
    assert set(run("--since", "absent")) == set(run()) == set(STAGES)
    write({"Makefile": Path("Makefile").read_text() + "\n"})
    assert set(run("--since", base)) == set(STAGES)


def test_a_misspelt_area_is_refused(base):
    write({".ci/paths.toml": RULES + 'unlisted = ["dcos"]'})
    done = subprocess.run([*RUN, "--since", base], capture_output=True, text=True)
    assert done.returncode == 2 and "no area or set 'dcos'" in done.stderr


@pytest.fixture(scope="module")
def rules():
    return Rules.read(ROOT / ".ci/paths.toml")


@pytest.fixture(scope="module")
def tracked():
    return subprocess.check_output(["git", "ls-files", "-z"], cwd=ROOT, text=True).split("\0")[:-1]


def test_every_tracked_path_belongs_to_an_area(rules, tracked):
    assert "go.mod" in tracked
    assert [path for path in tracked if rules.area(path) is None] == [], "add these paths to .ci/paths.toml"
    assert rules.area("unknown/main.go") is None


def test_every_rule_names_a_stage_and_existing_paths(rules, tracked):
    stages = [stage.name for stage in plan.select(ROOT / ".ci/stages.toml", [])]
    assert [key for key in rules.stages if not any(fnmatchcase(stage, key) for stage in stages)] == []
    patterns = (
        {name for names in (*rules.stages.values(), *rules.sets.values()) for name in names}
        - rules.areas.keys()
        - rules.sets.keys()
    )
    assert [pattern for pattern in patterns if not any(fnmatchcase(path, pattern) for path in tracked)] == []


@pytest.mark.parametrize(
    ("package", "names"),
    [
        ("controlplane/replica", ["simulation-1"]),
        ("tests/deploy", ["deploy-test"]),
        ("tests/integration", ["remote-test-go"]),
        ("tests/languages", ["random-types-1", "library-types", "collector-test"]),
        ("tests/manyjobs", ["many-jobs"]),
        ("tests/simulator", [f"cluster-simulation-{name}" for name in ("test", "durable", "reverts", "long")]),
    ],
)
def test_the_stage_of_a_go_package_depends_on_all_that_its_tests_import(rules, package, names):
    command = ["go", "list", "-test", "-deps", "-f", "{{if and .Module .Module.Main}}{{.Dir}}{{end}}", f"./{package}"]
    folders = subprocess.check_output(command, cwd=ROOT, text=True).splitlines()
    paths = {f"{Path(folder).resolve().relative_to(ROOT.resolve())}/file.go" for folder in folders}
    stages = plan.select(ROOT / ".ci/stages.toml", names)
    assert paths
    assert [
        (each.stage.name, path) for path in sorted(paths) for each in rules.decide(stages, [path]) if not each.runs
    ] == []


@pytest.mark.parametrize(
    ("path", "runs", "left_out"),
    [
        (
            "nodemanager/node/service/node.go",
            {"test", "race-test", "libraries-test", "lint", "kubernetes-test"},
            {"dashboard-lint", "simulation-1"},
        ),
        ("nodemanager/nodetest/node.go", {"test", "race-test", "lint", "fuzz-1"}, {"libraries-test"}),
        (
            "controlplane/replica/replica_test.go",
            {"test", "race-test", "lint", "simulation-1"},
            {"libraries-test", "python-lint"},
        ),
        (
            "clients/python/tests/libraries/rl/test_it.py",
            {"libraries-test", "python-lint", "libraries-long-rl"},
            {"race-test", "slurm-test"},
        ),
        ("README.md", {"test", "results-test", "package-test"}, {"lint", "demo"}),
        ("docs/adr/0001.md", {"docs", "test"}, {"race-test", "libraries-test", "lint", "fuzz-1"}),
    ],
)
def test_typical_changes_of_this_repository(rules, path, runs, left_out):
    decisions = {each.stage.name: each.runs for each in rules.decide(plan.select(ROOT / ".ci/stages.toml", []), [path])}
    assert {name for name in runs | left_out if decisions[name]} == runs
