"""The objects in a restored state belong to the classes of the release that runs the actor."""

from __future__ import annotations

import ast
import subprocess
import sys
import textwrap
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from support.nodes import nodes

BOX = """
@mobula.remote(durable=True, max_restarts=-1, max_task_retries=-1, num_cpus=0)
class Box:
    def __init__(self):
        self.state = None

    def run(self, function, *args):
        return function(self, *args)

    def set(self, state):
        self.state = state

    def get(self):
        return self.state

    def show(self):
        return self.state.show()

    def pid(self):
        return os.getpid()

    def __checkpoint__(self):
        return [self.state]

    def __restore__(self, state):
        (self.state,) = state
"""

IMPORTS = "import collections, dataclasses, enum, functools, os, sys, threading, typing\nimport mobula\n"

START = """
mobula.init(sys.argv[1], namespace=sys.argv[2])
get = functools.partial(mobula.get, timeout=60)

def start(replace=True):
    return Box.options(name="box", lifetime="detached", replace=replace).remote()

def restart(box):
    os.kill(get(box.pid.remote()), 9)
"""


@dataclass
class Releases:
    """Runs programs against one node, each in a folder of its own."""

    address: str
    folder: Path
    count: int = 0

    def command(self, code: str, main: str, box: str = BOX, **modules: str) -> list[str]:
        self.count += 1
        folder = self.folder / str(self.count)
        folder.mkdir()
        modules["app"] = "\n".join(map(textwrap.dedent, [code, box, START, main]))
        for name, text in modules.items():
            (folder / f"{name}.py").write_text(IMPORTS + textwrap.dedent(text))
        return [sys.executable, str(folder / "app.py"), self.address, self.folder.name]

    def run(self, code: str, main: str, box: str = BOX, **modules: str) -> Any:
        """Runs a release, and returns the value that it has printed."""
        command = self.command(code, main, box, **modules)
        done = subprocess.run(command, cwd=Path(command[1]).parent, capture_output=True, text=True, timeout=200)
        if done.returncode:
            raise RuntimeError(done.stderr)
        return ast.literal_eval(done.stdout.strip() or "None")


@pytest.fixture(scope="module")
def address(binary: str) -> Iterator[str]:
    with nodes(binary) as group:
        yield str(group.start("head", "up").directory)


@pytest.fixture
def releases(address: str, tmp_path: Path) -> Releases:
    return Releases(address, tmp_path)


KINDS = """
class Status(enum.Enum):
    OPEN = 1
    def show(self): return VERSION

class Rights(enum.IntFlag):
    READ = 1
    WRITE = 2
    def show(self): return VERSION

@dataclasses.dataclass(frozen=True)
class Line:
    price: int
    def show(self): return VERSION

class Gift(Line):
    pass

@dataclasses.dataclass(frozen=True, slots=True)
class Point:
    x: int
    def show(self): return VERSION

def define():
    @dataclasses.dataclass(frozen=True, slots=True)
    class Local:
        def show(self): return VERSION
    return Local

Local = define()

class Slotted:
    __slots__ = ("x",)
    def show(self): return VERSION

class Pair(typing.NamedTuple):
    x: int
    def show(self): return VERSION

Row = collections.namedtuple("Row", "x")

class Refused(Exception):
    def show(self): return VERSION

class Shop:
    class Config: pass
    class Rule:
        def show(self): return VERSION

class Store:
    class Config: pass

class Shared:
    seen = []
    def show(self): return VERSION

T = typing.TypeVar("T")

class Holder(typing.Generic[T]):
    @staticmethod
    def version(): return VERSION

def discount(): return VERSION

def logged(function):
    @functools.wraps(function)
    def wrapper(): return min(function(), VERSION)
    return wrapper

@logged
def tax(): return VERSION

def objects():
    slotted = Slotted()
    slotted.x = 1
    others = [Pair(1), Refused("no"), Shop.Rule(), Shared(), Point(1), Local()]
    return [Status.OPEN, Rights(3), Line(1), Gift(2), slotted, *others]

def state():
    return {
        "objects": objects(),
        "plain": [Row(1), Shop.Config(), Store.Config(), Holder[int]()],
        "classes": [Line, Status, Store.Config],
        "functions": [discount, tax, Holder.version, Line(1).show, functools.partial(discount)],
        "keys": {Status.OPEN: 1, Line(1): 2},
        "set": {Line(1), Status.OPEN},
        "default": collections.defaultdict(Shop.Rule),
        "lambda": lambda: VERSION,
    }

def differences(saved):
    new = state()
    checks = {
        "objects": list(map(type, saved["objects"])) == list(map(type, new["objects"])),
        "methods": {o.show() for o in saved["objects"]} == {VERSION},
        "plain": list(map(type, saved["plain"])) == list(map(type, new["plain"])),
        "functions": {f() for f in saved["functions"]} == {VERSION},
        "default": saved["default"][0].show() == VERSION,
        "lambda": saved["lambda"]() == 1,
    }
    checks |= {key: saved[key] == new[key] for key in ("classes", "keys", "set")}
    return [name for name, holds in checks.items() if not holds]
"""


@pytest.mark.parametrize("mentioned", ["by a method", "by __restore__", "by nothing"])
def test_restored_objects_belong_to_the_classes_of_the_new_script(releases: Releases, mentioned: str) -> None:
    box = {
        "by a method": BOX + "\n    def check(self):\n        return differences(self.state)\n",
        "by __restore__": BOX + "        self.found = differences(self.state)\n    def check(self): return self.found",
        "by nothing": BOX,
    }[mentioned]
    # The first call passes no class, because that would give the actor's classes the code of the driver.
    check = "box.check.remote()"
    if mentioned == "by nothing":
        check = "box.run.remote(lambda b: [o for o in b.state['objects'] if o.show() != 2])"
    releases.run(KINDS.replace("VERSION", "1"), "get(start().set.remote(state()))", box)
    main = f"""
        box = start()
        found = [get({check}), get(box.run.remote(lambda b: differences(b.state)))]
        restart(box)
        print(found + [get({check}), get(box.run.remote(lambda b: differences(b.state)))])
    """
    assert releases.run(KINDS.replace("VERSION", "2"), main, box) == [[]] * 4


def line(version: int, name: str = "Line") -> str:
    return f"class {name}:\n    def show(self): return {version}\n"


SHOW = "print(get(start().show.remote()))"


def test_a_class_that_the_new_script_lacks_keeps_its_code_and_uses_the_new_classes(releases: Releases) -> None:
    old = line(1) + "class Gift(Line):\n    def show(self): return 'gift', super().show(), Line().show()\n"
    releases.run(old, "get(start().set.remote(Gift()))")
    assert releases.run(line(2), SHOW) == ("gift", 2, 2)
    assert releases.run(line(3), SHOW) == ("gift", 3, 3)
    assert releases.run(line(4, "Gift"), SHOW) == 4


def test_the_state_may_contain_the_actors_own_class(releases: Releases) -> None:
    box = BOX + "    def version(self): return VERSION\n    def fill(self): self.state = type(self)(), self.version\n"
    box = box.replace("return [self.state]", "return [self.state, self.pid.__func__]").replace(",) =", ", _) =")
    releases.run("", "get(start().fill.remote())", box.replace("VERSION", "1"))
    check = "lambda b: (type(b.state[0]) is type(b), b.state[1](), b.version())"
    assert releases.run("", f"print(get(start().run.remote({check})))", box.replace("VERSION", "2")) == (True, 2, 2)


@pytest.mark.parametrize("old", ["script", "first"])
@pytest.mark.parametrize("new", ["script", "first", "second"])
def test_a_class_may_move_between_the_script_and_modules(releases: Releases, old: str, new: str) -> None:
    def run(place: str, version: int, main: str) -> Any:
        if place == "script":
            return releases.run(line(version), main)
        return releases.run(f"from {place} import Line", main, **{place: line(version)})

    run(old, 1, "get(start().set.remote(Line()))")
    assert run(new, 2, SHOW) == 2


@pytest.mark.parametrize("modules", [{}, {"second": line(2), "third": line(3)}], ids=["removed", "ambiguous"])
def test_a_release_that_lacks_an_imported_class_is_refused(releases: Releases, modules: dict[str, str]) -> None:
    releases.run("from first import Line", "get(start().set.remote(Line()))", first=line(1))
    with pytest.raises(RuntimeError, match=r"(?s)was not replaced.*needs first\.Line.*Define or import Line in first"):
        releases.run("".join(f"import {name}\n" for name in modules), SHOW, **modules)
    assert releases.run("", "print(get(mobula.get_actor('box').show.remote()))") == 1


def test_a_class_is_not_taken_for_another_class_of_the_state(releases: Releases) -> None:
    fill = "get(start().set.remote([Line(), other.Line()]))"
    releases.run("import other\n" + line(1), fill, other=line(10))
    show = "print(get(start().run.remote(lambda b: [o.show() for o in b.state])))"
    assert releases.run("import other", show, other=line(20)) == [1, 20]


def test_the_new_release_need_not_have_what_only_the_old_code_used(releases: Releases) -> None:
    old = """
        import legacy
        class Status(enum.Enum):
            OPEN = 1
            OLD = 2
        class Line:
            def show(self, status=Status.OLD): return legacy.rate(), legacy.Table()
    """
    new = "class Status(enum.Enum):\n    OPEN = 1\n"
    releases.run(old, "get(start().set.remote(Line()))", legacy="def rate(): return 1\nclass Table: pass")
    with pytest.raises(RuntimeError, match=r"(?s)was not replaced.*No module named 'legacy'"):
        releases.run(new + "    OLD = 2", SHOW)
    assert releases.run(new + line(2), SHOW) == 2


def test_the_script_may_have_code_that_cannot_be_sent(releases: Releases) -> None:
    unsendable = """
LOCK, LARGE = threading.Lock(), bytes(50 << 20)
class Locked:
    def use(self): return LOCK
def large(): return LARGE
def referring(): return REF
"""
    releases.run(line(1), "get(start().set.remote(Line()))")
    assert releases.run(line(2) + unsendable, "REF = mobula.put(1)\n" + SHOW) == 2


def test_a_restart_changes_no_class_and_keeps_classes_of_one_name_apart(releases: Releases) -> None:
    code = """
        class Line:
            rate = 1
        def make(n):
            class Local:
                def show(self): return n
            return Local
        First, Row = make(1), collections.namedtuple("Row", "x")
    """
    box = BOX + """
    def fill(self):
        Line.rate = 5
        self.state = Line(), First(), make(2)(), Row(1), collections.namedtuple("Row", "y z")(2, 3), make

    def check(self):
        line, first, second, row, other, function = self.state
        return Line.rate, type(line) is Line, first.show(), second.show(), type(row) is Row, other.z, function is make
"""  # fmt: skip
    main = "box = start(REPLACE)\nget(box.fill.remote())\nrestart(box)\nprint(get(box.check.remote()))"
    for replace in ("False", "True"):
        assert releases.run(code, main.replace("REPLACE", replace), box) == (1, True, 1, 2, True, 3, True)


def test_a_restart_gives_the_objects_of_another_program_the_actors_classes(releases: Releases) -> None:
    box = BOX + "    def is_own(self): return type(self.state) is Line\n"
    releases.run(line(1), "get(start(False).pid.remote())", box)
    main = "box = mobula.get_actor('box')\nget(box.set.remote(Line()))\nrestart(box)\nprint(get(box.is_own.remote()))"
    assert releases.run(line(1), main, box) is True


def test_the_actors_class_may_move_while_the_old_program_keeps_calling(releases: Releases) -> None:
    version = "    def version(self): return VERSION, self.state\n"
    main = """
        box = start()
        get(box.set.remote("kept"))
        print(flush=True)
        input()
        again = Box.options(name="box", get_if_exists=True).remote()
        print([get(b.version.remote()) for b in (box, again, mobula.get_actor("box"))])
    """
    command = releases.command("", main, BOX + version.replace("VERSION", "1"))
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as old:
        assert old.stdout and old.stdout.readline() == "\n"
        main = """
            start()
            found = mobula.get_actor("box"), Box.options(name="box", get_if_exists=True).remote()
            print([get(box.added.remote()) for box in found])
        """
        boxes = BOX + version.replace("VERSION", "2") + "    def added(self): return type(self).__module__"
        assert releases.run("from boxes import Box", main, "", boxes=boxes) == ["boxes"] * 2
        assert ast.literal_eval(old.communicate("\n", timeout=100)[0]) == [(2, "kept")] * 3
    with pytest.raises(RuntimeError, match=r"is a boxes\.Box, not a __main__\.Crate"):
        releases.run("", "Box = Crate\nstart()", BOX.replace("class Box", "class Crate"))
