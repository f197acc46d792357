"""The format of the table of options.

The test tests/libraries/test_option_table.py checks every entry, and that no entry is missing.

```python
TABLE = Table(
    packages="mobula.data",
    entries={
        "read_csv read_json": {
            "include_paths file_extensions": Tested("test_paths_are_filtered_and_reported"),
            "meta_provider": Refused("$owner('file', $option=object())"),
        },
        "Dataset.split": {"locality_hints": Hint("It only chooses the nodes that hold the blocks.")},
        "Datasink": {"on_write_start()": Tested("test_datasink_hooks_run_in_order")},
    },
)
```

An outer key lists owners: functions, classes (for the constructor, config keys and hooks) and methods. An inner key
lists options that each of those owners has. An owner may occur in several keys. These need an entry:

| What | Written as |
|---|---|
| a parameter or dataclass field that has a default | ``name`` |
| a required parameter that the function never reads | ``name`` |
| a parameter that collects keywords | ``**name`` |
| a method that is abstract, has an empty body, only raises NotImplementedError, or is named ``on_...`` | ``name()`` |
| a key that ``Table.config_keys`` returns | ``name`` |

The table may also list other methods as hooks, keys that pass through ``**name``, and refused options that only Ray
has.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Tested:
    """The option is implemented, and a test shows its effect."""

    test: str
    """The name of a test function below tests/libraries.

    Its code, or a helper or table that it uses, must name the option.
    """


@dataclass(frozen=True, slots=True)
class Refused:
    """Using the option raises the error of ``unsupported``, and the error names the option."""

    use: str
    """Python code that uses the option. It sees the public names of the library, ``mobula``, and ``tmp_path``.

    ``$owner`` and ``$option`` stand for the names in the keys, without ``**`` and ``()``.
    """
    needs_cluster: bool = False


@dataclass(frozen=True, slots=True)
class Hint:
    """The option is accepted and has no effect, which cannot change a result."""

    reason: str
    """A sentence that says why the result cannot change."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Table:
    """The options of one library."""

    packages: str
    """The packages whose public modules are searched for options, separated by spaces."""
    entries: Mapping[str, Mapping[str, Tested | Refused | Hint]]
    unexported: str = ""
    """Classes that programs use although no public module exports them, as ``module:Class``, separated by spaces."""
    config_keys: Callable[[], Mapping[str, Iterable[str]]] = dict
    """Returns, by owner, the options that no signature shows, such as the keys of a dict of settings."""
