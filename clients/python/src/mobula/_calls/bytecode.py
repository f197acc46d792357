"""Reads from bytecode what a function or a module imports.

It also reads whether it changes the settings that imports depend on.
"""

from __future__ import annotations

import dis
import functools
from collections.abc import Iterator, Sequence
from types import CodeType
from typing import NamedTuple

_JUMPS = frozenset(dis.hasjrel) - {dis.opmap["FOR_ITER"]}  # The body of a loop is assumed to run.
_SETTERS = frozenset({"putenv", "unsetenv", "environb", "load_dotenv", "addsitedir", "meta_path", "setdlopenflags"})
_TABLES = frozenset({"environ", "path", "modules"})
_READERS = frozenset({"get", "copy", "items", "keys", "values"})
_READ_LATE = ("MASTER_ADDR", "MASTER_PORT", "TOKENIZERS_PARALLELISM")
"""Variables that programs often set, and that their packages read only when they need them."""


class Import(NamedTuple):
    """A module that an import statement names."""

    name: str
    """With the leading dots of a relative import.

    For ``from a import b`` it is both ``a`` and ``a.b``, which may not be a module.
    """
    certain: bool
    """No branch skips the statement."""
    early: bool
    """The code has called nothing and has stored no item before the statement."""


class Summary(NamedTuple):
    """The imports of a code object in their order, and the names that it uses.

    Each name is mapped to whether no branch skips its use.
    """

    imports: list[Import]
    names: dict[str, bool]
    globals: set[str]


@functools.lru_cache(maxsize=1024)
def summarize(code: CodeType) -> Summary:
    """Returns the summary of a code object, without that of the functions and classes that it defines."""
    summary = Summary([], {}, set())
    instructions = _instructions(code)
    skipped_until = 0
    early = True
    for at, instruction in enumerate(instructions):
        operation = instruction.opname
        value = instruction.argval
        certain = instruction.offset >= skipped_until
        if instruction.opcode in _JUMPS:
            skipped_until = max(skipped_until, value)
        elif operation in ("RETURN_VALUE", "RETURN_CONST"):
            skipped_until = len(code.co_code)
        elif operation.startswith(("CALL", "STORE_SUBSCR", "DELETE_SUBSCR", "STORE_ATTR", "STORE_SLICE")):
            early = False
        elif operation == "IMPORT_NAME":
            level = instructions[at - 2].argval
            members = instructions[at - 1].argval
            module = "." * level + value
            names = [module, *(f"{module}.{member}" if value else module + member for member in members or ())]
            summary.imports.extend(Import(name, certain, early) for name in names)
        elif instruction.opcode in dis.hasname:
            summary.names[value] = certain or summary.names.get(value, False)
            if operation in ("LOAD_GLOBAL", "LOAD_NAME"):
                summary.globals.add(value)
    return summary


def nested(code: CodeType) -> Iterator[CodeType]:
    """Yields a code object, and the code of all functions and classes inside it."""
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from nested(constant)


def changes_settings(code: CodeType) -> bool:
    """Reports whether code may change environment variables, the import path or the table of modules.

    Code that is nested in it counts too.
    """
    for part in nested(code):
        names = {*part.co_names, *part.co_freevars}
        if names & _SETTERS:
            return True
        if "environ" in names or ("sys" in names and names & _TABLES):
            instructions = _instructions(part)
            for at, instruction in enumerate(instructions):
                if instruction.opcode not in dis.hasname or instruction.argval not in _TABLES:
                    continue
                if (instruction.argval == "environ" or _last_name(instructions[at - 1]) == "sys") and not _is_harmless(
                    instructions[at + 1 : at + 3]
                ):
                    return True
    return False


def _last_name(instruction: dis.Instruction) -> object:
    """Returns the last name that an instruction loads.

    From Python 3.13 on, one instruction may have two local variables.
    """
    return instruction.argval[-1] if instruction.opname.count("FAST") == 2 else instruction.argval


def _is_harmless(following: Sequence[dis.Instruction]) -> bool:
    """Reports whether the two instructions after the load of a table are harmless.

    They are if they only read it, or set a variable that no import reads.
    """
    first = following[0]
    second = following[-1]
    if first.opname in ("LOAD_ATTR", "LOAD_METHOD"):
        return first.argval in _READERS or (first.argval == "setdefault" and second.argval in _READ_LATE)
    if first.opname.startswith("LOAD_"):
        return (
            second.opname == "BINARY_SUBSCR"
            or (second.opname, second.argrepr) == ("BINARY_OP", "[]")
            or first.argval in _READ_LATE
        )
    return first.opname == "CONTAINS_OP"


def _instructions(code: CodeType) -> list[dis.Instruction]:
    return [instruction for instruction in dis.get_instructions(code) if instruction.opname != "EXTENDED_ARG"]
