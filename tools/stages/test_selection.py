"""`.ci/run --since`, on a small project and with the components of this repository."""

import re
import subprocess
from pathlib import Path

import pytest
from components import matches
from plan import FOR_A_CHANGE, Kind, Plan
from project import ROOT, RUN, commit, define, run, write

COMPONENTS = """
[core]
source = ["src"]
tests = ["src/core"]
[library]
source = ["src/library"]
tests = ["tests/library"]
uses = ["core"]
"""
STAGES = {
    "core-quick": 'of = ["core"]',
    "core-long": 'of = ["core"]',
    "library-quick": 'of = ["library"]',
    "library-long": 'of = ["library"]',
    "site": 'reads = ["*.md"]',
}


@pytest.fixture
def base():
    define(dict.fromkeys(STAGES, "true"), slow=["core-long", "library-long"], components=COMPONENTS, **STAGES)
    return commit({".gitignore": "/bin", "src/main.go": "package main"})


@pytest.mark.parametrize(
    ("path", "stages"),
    [
        ("src/main.go", {"core-quick", "core-long", "library-quick"}),
        ("src/core/new_test.go", {"core-quick", "core-long"}),
        ("src/library/it.py", {"library-quick", "library-long"}),
        ("tests/library/test_it.py", {"library-quick", "library-long"}),
        ("docs/page.md", {"site"}),
    ],
)
@pytest.mark.parametrize("change", [write, commit])
def test_only_the_affected_stages_run(base, change, path, stages, capsys):
    change({path: "changed"})
    assert set(run("--since", base)) == stages
    assert f"{path} has changed" in capsys.readouterr().out


def test_a_moved_file_affects_the_stages_of_both_places(base):
    Path("src/main.go").rename("main.md")
    commit({})
    assert set(run("--since", base)) == {"core-quick", "core-long", "library-quick", "site"}


def test_a_build_file_runs_all_quick_stages(base):
    assert run("--since", base) == {}
    write({"Makefile": Path("Makefile").read_text() + "\n"})
    assert set(run("--since", base)) == {"core-quick", "library-quick", "site"}


@pytest.mark.parametrize(
    ("entry", "since", "error"),
    [
        ("", "absent", "no commit 'absent'"),
        ("lirbary-long = {}", "HEAD", "no component 'lirbary'"),
        ('other = { of = [], needs = ["coer"] }', "HEAD", "no component 'coer'"),
        ('"other site" = { of = [] }', "HEAD", "'site' is defined twice"),
    ],
)
def test_a_mistake_that_would_hide_tests_is_refused(base, entry, since, error):
    write({".ci/stages.toml": Path(".ci/stages.toml").read_text() + entry})
    done = subprocess.run([*RUN, "--since", since], capture_output=True, text=True)
    assert done.returncode == 2 and error in done.stderr


PLAN = Plan(ROOT)
FILES = subprocess.check_output(["git", "ls-files", "-co", "--exclude-standard"], cwd=ROOT, text=True).splitlines()
FILES = [path for path in FILES if (ROOT / path).exists()]
TEST_FILE = re.compile(r"_test\.go$|/test_\w+\.py$|\.(test|check)\.ts$")
TEST_FILES = [path for path in FILES if TEST_FILE.search(path) and not re.search("/testdata/|python/src/", path)]


def chosen(path):
    return {stage.name for stage in PLAN.select(["change"]) if PLAN.runs_after(stage, path)}


def kinds_that_run(path):
    return {stage.kind for stage in PLAN.stages.values() if matches(path, stage.tests)}


def test_every_file_belongs_to_a_component_or_a_stage():
    stages = [stage for stage in PLAN.stages.values() if stage.kind != Kind.WHOLE]
    assert "go.mod" in FILES
    assert [path for path in FILES if not any(PLAN.is_input(stage, path) for stage in stages)] == []
    assert not any(PLAN.is_input(stage, "unknown/file") for stage in stages)


def test_every_test_belongs_to_a_stage_of_the_kind_that_its_folder_says():
    def is_right(path):
        kinds = kinds_that_run(path)
        if "tests/search/" in path:
            return kinds == {Kind.SEARCH}
        if "tests/compat/" in path:
            return kinds == {Kind.COMPAT}
        text = (ROOT / path).read_text()
        has_long_tests = re.search(r"mark\.(long|quick_cases)|\blong\.(Test|Size)|\blong\(\"", text)
        return Kind.LONG in kinds if has_long_tests else not kinds.isdisjoint({Kind.QUICK, Kind.LONG})

    assert len(TEST_FILES) > 1000
    assert [path for path in TEST_FILES if not is_right(path)] == []


def test_every_quick_test_of_a_long_stage_has_a_quick_stage():
    """A long stage runs only the long tests of Python. The three folders have no others."""
    only_long = re.compile(r"tests/(hosts|scenarios|upgrade)/")
    python = [path for path in TEST_FILES if path.startswith("clients/python/") and Kind.LONG in kinds_that_run(path)]
    assert [path for path in python if Kind.QUICK not in kinds_that_run(path) and not only_long.search(path)] == []


def test_every_path_of_the_rules_exists():
    patterns = {pattern for stage in PLAN.stages.values() for pattern in stage.tests + stage.reads + stage.also}
    patterns.update(*((*each.source, *each.tests, *each.guides) for each in PLAN.components.values()))
    assert [pattern for pattern in patterns if not any(matches(path, [pattern]) for path in FILES)] == []


def test_the_list_has_the_usual_time_of_a_stage():
    assert PLAN.minutes.keys() <= PLAN.stages.keys()
    listing = subprocess.check_output([*RUN, "--list", "tune-long"], cwd=ROOT, text=True)
    assert listing.split() == ["tune-long", "long", f"{PLAN.minutes['tune-long']:g}", "min"]


def test_every_stage_is_a_target_of_make():
    command = ["make", "--dry-run", "--print-data-base", "help"]
    targets = set(re.findall(r"^([\w%.-]+):", subprocess.check_output(command, cwd=ROOT, text=True), re.MULTILINE))
    patterns = [re.escape(target).replace("%", ".+") for target in targets if not target.startswith(("%.", "%:"))]
    patterns = [pattern for pattern in patterns if pattern != ".+"]
    assert [name for name in PLAN.stages if not any(re.fullmatch(pattern, name) for pattern in patterns)] == []
    rounds = re.findall(r"^ROUND_(\w+) =", (ROOT / "tools/make/search.mk").read_text(), re.MULTILINE)
    assert {f"search-{name}" for name in rounds} == {stage.name for stage in PLAN.select(["search"])}


def test_the_stage_of_a_go_package_depends_on_all_that_its_tests_import():
    template = '{{if and .Module .Module.Main}}{{.ImportPath}}|{{join .Deps " "}}{{end}}'
    listing = subprocess.check_output(["go", "list", "-test", "-f", template, "./..."], cwd=ROOT, text=True)
    imports = {
        package: set(re.findall(r"github.com/mobula-dev/mobula/([\w/-]+)", re.sub(r"\[.*?\]|_test\b", "", used)))
        for package, used in re.findall(r"^github.com/mobula-dev/mobula/(\S+)\.test\|(.*)", listing, re.MULTILINE)
    }
    assert "nodemanager/node/kernel" in imports["tests/simulator"]
    missing = {
        (stage.name, used)
        for stage in PLAN.stages.values()
        if stage.kind in FOR_A_CHANGE
        for package in imports
        if matches(f"{package}/file_test.go", stage.tests)
        for used in imports[package]
        if not PLAN.is_input(stage, f"{used}/file.go")
    }
    assert not missing, "\n".join(f"{name} does not depend on {used}" for name, used in sorted(missing))


def test_the_stage_of_a_python_test_depends_on_the_libraries_that_it_imports():
    statement = re.compile(r"^\s*(?:from|import) (?:mobula|ray)(?:\.ray)?(?:\.(\w+)| import ([\w, ]+))", re.MULTILINE)
    imports = {
        path: {"air", "data", "rl", "serve", "train", "tune"}
        & set(re.findall(r"\w+", str(statement.findall((ROOT / path).read_text()))))
        for path in TEST_FILES
        if path.startswith("clients/python/") and "/conformance/" not in path
    }
    assert imports["clients/python/tests/libraries/tune/test_tune_checkpoints.py"] >= {"train", "tune"}
    missing = {
        f"{stage.name} does not depend on {library}"
        for stage in PLAN.select(["change"])
        for path in imports
        if matches(path, stage.tests)
        for library in imports[path]
        if not PLAN.is_input(stage, f"clients/python/src/mobula/{library}/__init__.py")
    }
    assert not missing, "\n".join(sorted(missing))


def test_a_change_of_a_page_runs_the_tests_that_it_names():
    missing = set()
    for page in (path for path in FILES if path == "README.md" or re.fullmatch(r"docs/(?!internals|adr).*\.md", path)):
        text = (ROOT / page).read_text()
        tests = set(re.findall(r"^<!-- tested: (\S+)", text, re.MULTILINE))
        if re.search(r"^<!-- run|^```go$", text, re.MULTILINE):
            tests.add("tests/docs/docs_test.go")
        # manual-test has the folder of that test, but leaves out the examples.
        run = [path for name in chosen(page) - {"manual-test"} for path in PLAN.stages[name].tests]
        missing |= {f"{page} does not run {test}" for test in tests if not matches(test, run)}
    assert not missing, "\n".join(sorted(missing))


def test_a_change_of_a_library_runs_no_stage_of_unrelated_software():
    assert chosen("clients/python/src/mobula/tune/_runner.py") == {
        *("tune-quick", "tune-long", "train-quick", "rl-quick", "libraries-quick", "package-quick", "install-test"),
        *("generate-check", "python-lint", "api-check", "manual-test", "docs"),
    }


@pytest.mark.parametrize("library", ["data", "serve", "tune", "train", "rl"])
def test_a_change_of_a_guide_runs_the_checks_of_the_manual_and_its_examples(library):
    assert chosen(f"docs/libraries/{library}.md") == {"manual-test", "docs", f"{library}-guides"}


def test_a_change_of_the_runtime_runs_its_tests_both_simulators_and_the_quick_tests_above_it():
    stages = chosen("nodemanager/pure/scheduler/scheduler.go")
    assert stages >= {name for name in PLAN.stages if name.endswith("-quick")}
    assert stages >= {"runtime-long", "integration-long", "cluster-long", "simulation", "cluster-simulation-test"}
    assert not stages & {"python-long", "tune-long", *(stage.name for stage in PLAN.select(["compat"]))}


def test_ray_runs_the_conformance_tests_only_when_they_or_its_pin_change():
    stage = PLAN.stages["ray-conformance"]
    folders = {str(Path(path).parent) for path in FILES if PLAN.runs_after(stage, path)}
    assert folders == {"clients/python/tests/conformance", "clients/python/tests/compat"}


def test_the_repair_of_a_test_discards_only_the_results_of_the_stages_that_read_it():
    path = "clients/python/tests/libraries/rl/test_rl_agents.py"
    discarded = {stage.name for stage in PLAN.select(["change"]) if PLAN.is_input(stage, path)}
    assert discarded == {"rl-quick", "rl-long", "libraries-quick", "python-lint", "stages-test"}
