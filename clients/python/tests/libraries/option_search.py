"""Finds the options of a library by introspection, and the names that a test mentions.

`python tests/libraries/option_search.py data` prints the options that the table of Data lacks.
"""

import ast
import dataclasses
import functools
import importlib
import inspect
import pkgutil
import re
import sys
import textwrap
from collections import Counter, defaultdict
from pathlib import Path

ROOT = Path(__file__).parents[1]
TESTS = (ROOT / "libraries", ROOT / "compat/libraries")


def table_of(library):
    return importlib.import_module(f"option_tables.{library}").TABLE


def rows(table):
    """Returns an (owner, option, entry) for each option that a table lists."""
    return [
        (owner, option, entry)
        for owners, entries in table.entries.items()
        for options, entry in entries.items()
        for owner in owners.split()
        for option in options.split()
    ]


def bare(option):
    return option.strip("*()")


def public_modules(package):
    module = importlib.import_module(package)
    yield module
    for found in pkgutil.iter_modules(getattr(module, "__path__", [])):
        if not found.name.startswith("_"):
            yield from public_modules(f"{package}.{found.name}")


def exports(table):
    """Returns the public functions and classes by name. If several have the same name, each is called `module.name`."""
    candidates = []
    for package in table.packages.split():
        for module in public_modules(package):
            names = getattr(module, "__all__", None) or [name for name in vars(module) if not name.startswith("_")]
            for name in names:
                value = getattr(module, name)
                if (inspect.isclass(value) or inspect.isfunction(value)) and value.__module__.startswith("mobula."):
                    if hasattr(module, "__all__") or value.__module__ == module.__name__:
                        candidates.append((module.__name__, name, value))
    for place in table.unexported.split():
        module, name = place.split(":")
        candidates.append((module, name, getattr(importlib.import_module(module), name)))
    places = {}
    for module, name, value in sorted(candidates, key=lambda each: each[1] != each[2].__name__):  # aliases come last
        places.setdefault(value, (module.rpartition(".")[2], name))
    counts = Counter(name for _, name in places.values())
    return {name if counts[name] == 1 else f"{module}.{name}": value for value, (module, name) in places.items()}


def options(table):
    """Returns the options that need an entry, by owner.

    An inherited option belongs to the public base class that has it.
    """
    packages = tuple(f"{package}." for package in table.packages.split())
    public = exports(table)
    found = defaultdict(list)
    seen = set()

    def is_own(value):
        return f"{value.__module__}.".startswith(packages)

    for name, value in public.items():
        if not is_own(value):
            continue
        if inspect.isfunction(value):
            found[name] += _parameters(value)
            continue
        inherited = {base for other in value.__mro__[1:] if other in public.values() for base in other.__mro__}
        for base in value.__mro__:
            if base in inherited or base in seen or not is_own(base):
                continue
            seen.add(base)
            for method, option in _class_options(base):
                found[f"{name}.{method}" if method else name].append(option)
    for owner, keys in table.config_keys().items():
        found[owner] += keys
    return {owner: list(dict.fromkeys(names)) for owner, names in found.items() if names}


def _class_options(cls):
    if dataclasses.is_dataclass(cls):
        inherited = {name for base in cls.__mro__[1:] for name in getattr(base, "__dataclass_fields__", ())}
        for field in dataclasses.fields(cls):
            has_default = field.default is not dataclasses.MISSING or field.default_factory is not dataclasses.MISSING
            if field.init and has_default and field.name not in inherited and not field.name.startswith("_"):
                yield "", field.name
    for name, member in vars(cls).items():
        function = getattr(member, "__func__", member)
        if not inspect.isfunction(function) or _definition(function) is None:
            continue
        if name != function.__name__ and vars(cls).get(function.__name__) is member:
            continue  # another name of a method
        if name == "__init__":
            yield from (("", option) for option in _parameters(function))
        elif _is_hook(function) and not any(hasattr(base, name) for base in cls.__mro__[1:]):
            yield "", f"{name}()"
        elif not name.startswith("_") and not _is_hook(function):
            overrides = any(hasattr(base, name) for base in cls.__mro__[1:])
            yield from ((name, option) for option in _parameters(function, may_ignore=overrides))


@functools.cache
def _definition(function):
    """Returns the syntax tree of a function, or None if the function was generated."""
    try:
        node = ast.parse("if True:\n" + textwrap.indent(inspect.getsource(function), " ")).body[0].body[0]
    except OSError:
        return None
    return node if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef) else None


def _body(node):
    return node.body[1:] if ast.get_docstring(node) is not None else node.body


def _is_hook(function):
    if function.__name__.startswith("__"):
        return False
    body = [ast.unparse(statement) for statement in _body(_definition(function))]
    is_stub = all(re.match(r"(pass|\.\.\.|return( None)?)$|raise NotImplementedError", statement) for statement in body)
    return is_stub or function.__name__.startswith("on_") or getattr(function, "__isabstractmethod__", False)


def _parameters(function, may_ignore=False):
    """Returns the parameters that need an entry. A method that overrides another may ignore required parameters."""
    node = _definition(function)
    read = (
        {name.id for name in ast.walk(node) if isinstance(name, ast.Name) and isinstance(name.ctx, ast.Load)}
        if node
        else None
    )
    found = []
    for name, parameter in inspect.signature(function).parameters.items():
        if parameter.kind is parameter.VAR_KEYWORD:
            found.append(f"**{name}")
        elif name not in ("self", "cls") and not name.startswith("_"):
            is_unread = read is not None and name not in read and "locals" not in read and not may_ignore
            if parameter.default is not parameter.empty or is_unread:
                found.append(name)
    return found


def missing(table):
    """Returns the options without an entry, by owner."""
    listed = {(owner, option) for owner, option, _ in rows(table)}
    lacking = {
        owner: [name for name in names if (owner, name) not in listed] for owner, names in options(table).items()
    }
    return {owner: names for owner, names in lacking.items() if names}


def exists(public, owner, option):
    """Tells whether an owner takes an option, be it as a parameter, through `**keywords`, or as an attribute."""
    name, _, method = (owner, "", "") if owner in public else owner.rpartition(".")
    value = getattr(public.get(name), method, None) if method else public.get(name)
    if value is None:
        return False
    if inspect.isclass(value) and hasattr(value, bare(option)):
        return True
    parameters = inspect.signature(value).parameters
    takes_any = any(parameter.kind is parameter.VAR_KEYWORD for parameter in parameters.values())
    return bare(option) in parameters or (takes_any and option == bare(option))


@functools.cache
def _top_level(file):
    """Returns, for each name of a module, the statements that define it."""
    found = defaultdict(list)
    for node in ast.parse(file.read_text()).body:
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
            found[node.name].append(node)
        elif isinstance(node, ast.ImportFrom):
            for alias in node.names:
                found[alias.name].append(node)
        elif isinstance(node, ast.Assign | ast.AnnAssign | ast.AugAssign):
            for target in ast.walk(node):
                if isinstance(target, ast.Name) and isinstance(target.ctx, ast.Store):
                    found[target.id].append(node)
    return dict(found)


@functools.cache
def mentions(test, folders=TESTS):
    """Returns the words in the code of a test and of the helpers and tables that it uses, or None if there is no such
    test.

    Comments, docstrings and the name of the test do not count.
    """
    files = [
        file
        for folder in folders
        for file in folder.rglob("test_*.py")
        if f"def {test}(" in file.read_text() and test in _top_level(file)
    ]
    if not test.startswith("test_") or not files:
        return None
    words = set()
    seen = set()
    pending = [(file, test) for file in files]
    while pending:
        file, name = place = pending.pop()
        if place in seen:
            continue
        seen.add(place)
        for definition in _top_level(file).get(name, ()):
            if isinstance(definition, ast.ImportFrom):
                path = f"{definition.module}".replace(".", "/") + ".py"
                helpers = (file.parent / path, *([ROOT / path] if path.startswith("libraries/") else []))
                pending += [(helper, name) for helper in helpers if helper.exists()]
                continue
            docstrings = {node.value for node in ast.walk(definition) if isinstance(node, ast.Expr)}
            for node in ast.walk(definition):
                if isinstance(node, ast.Constant) and isinstance(node.value, str) and node not in docstrings:
                    words.update(re.findall(r"\w+", node.value))
                words.update(getattr(node, field, None) for field in ("arg", "attr", "name", "id"))
                if isinstance(node, ast.Name | ast.arg):  # an argument may be a fixture
                    pending.append((file, node.id if isinstance(node, ast.Name) else node.arg))
    return words


if __name__ == "__main__":
    for owner, names in missing(table_of(sys.argv[1])).items():
        print(f'"{owner}": {{"{" ".join(names)}": ...}},')
