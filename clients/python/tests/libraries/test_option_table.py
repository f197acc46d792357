"""No option, config key or hook of Data, Tune, Train or RL is accepted and then ignored.

The folder option_tables has the tables.
"""

import string
import sys
from collections import Counter

import option_search
import option_tables as entries
import pytest
from option_search import bare, rows, table_of

import mobula
from mobula._library_api.ray_options import BRIDGE_ADVICE

each_library = pytest.mark.parametrize("library", ["data", "tune", "train", "rl"])


def entry_problems(table, folders=option_search.TESTS):
    public = option_search.exports(table)
    found = option_search.options(table)
    counts = Counter((owner, option) for owner, option, _ in rows(table))
    problems = [f"{owner} {option}: listed {count} times" for (owner, option), count in counts.items() if count > 1]
    for owner, option, entry in rows(table):
        if isinstance(entry, entries.Refused):
            continue
        if option not in found.get(owner, ()) and not option_search.exists(public, owner, option):
            problems.append(f"{owner} {option}: there is no such option")
        elif isinstance(entry, entries.Hint):
            if len(entry.reason.split()) < 3:
                problems.append(f"{owner} {option}: the hint has no reason")
        elif not isinstance(entry, entries.Tested):
            problems.append(f"{owner} {option}: neither tested, refused nor a hint")
        elif (words := option_search.mentions(entry.test, folders)) is None:
            problems.append(f"{owner} {option}: there is no {entry.test}")
        # A test passes keywords to `**name` without naming it, so it must name the owner.
        elif (word := owner.rpartition(".")[2] if option.startswith("**") else bare(option)) not in words:
            problems.append(f"{owner} {option}: {entry.test} does not mention {word}")
    return problems


def refusal_problems(table, request):
    public = option_search.exports(table)
    problems = []
    for owner, option, entry in rows(table):
        if not isinstance(entry, entries.Refused):
            continue
        if entry.needs_cluster:
            request.getfixturevalue("node")
        code = string.Template(entry.use).substitute(owner=owner, option=bare(option))
        try:
            exec(code, {**public, "mobula": mobula, "tmp_path": request.getfixturevalue("tmp_path")})
        except Exception as error:
            if BRIDGE_ADVICE not in str(error) or not (option.startswith("**") or bare(option) in str(error)):
                problems.append(f"{owner} {option}: the error must name the option and --libraries=ray: {error!r}")
        else:
            problems.append(f"{owner} {option}: accepted")
    return problems


@each_library
def test_every_option_has_an_entry(library):
    lacking = option_search.missing(table_of(library))
    assert not lacking, "\n".join(f"{owner}: {' '.join(names)}" for owner, names in lacking.items())


@each_library
def test_every_entry_is_tested_refused_or_a_hint(library):
    problems = entry_problems(table_of(library))
    assert not problems, "\n".join(problems)


@each_library
def test_every_refused_option_is_refused_when_it_is_used(library, request):
    problems = refusal_problems(table_of(library), request)
    assert not problems, "\n".join(problems)


SAMPLE_LIBRARY = """
import dataclasses
from mobula._library_api.ray_options import unsupported

def read(path, unread, *, limit=None, cache=False, fast=False, old=None, vague=None, **more):
    if old:
        raise unsupported("old")
    if vague:
        raise ValueError("vague is not supported")
    return path

@dataclasses.dataclass
class Sink:
    path: str
    mode: str = "append"
    def flush(self):
        "Does nothing."
    def write(self, rows, retries=0):
        return rows
"""
SAMPLE_TESTS = """
CASES = [{"limit": 1}]
def test_read():
    "Shows cache."
    assert CASES  # cache
"""


def test_the_checks_find_each_kind_of_mistake(tmp_path, monkeypatch, request):
    (tmp_path / "sample.py").write_text(SAMPLE_LIBRARY)
    (tmp_path / "test_sample.py").write_text(SAMPLE_TESTS)
    monkeypatch.setattr(mobula, "__path__", [*mobula.__path__, str(tmp_path)])
    request.addfinalizer(lambda: (sys.modules.pop("mobula.sample"), delattr(mobula, "sample")))
    table = entries.Table(
        packages="mobula.sample",
        config_keys=lambda: {"Sink": ["key"]},
        entries={
            "read": {
                "limit cache": entries.Tested("test_read"),
                "fast old vague": entries.Refused("$owner(1, 2, $option=True)"),
            },
            "Sink": {"mode": entries.Tested("test_absent"), "gone": entries.Hint("It was removed."), "path": "ignored"},
            "Sink.write": {"rows": entries.Hint("")},
        },
    )
    assert option_search.missing(table) == {
        "read": ["unread", "**more"],
        "Sink": ["flush()", "key"],
        "Sink.write": ["retries"],
    }
    assert entry_problems(table, (tmp_path,)) == [
        "read cache: test_read does not mention cache",
        "Sink mode: there is no test_absent",
        "Sink gone: there is no such option",
        "Sink path: neither tested, refused nor a hint",
        "Sink.write rows: the hint has no reason",
    ]
    assert [problem.split(":")[0] for problem in refusal_problems(table, request)] == ["read fast", "read vague"]
