"""Reads the command line of ``uv run``, and says what each of its options means for other nodes.

Every option is in exactly one group. A name that ends with "=" takes a value. A test compares them with uv's help.
"""

from __future__ import annotations

from collections.abc import Sequence

Options = list[tuple[str, str | None]]

_WITH_VALUE: set[str] = set()


def _group(text: str) -> frozenset[str]:
    _WITH_VALUE.update(word[:-1] for word in text.split() if word.endswith("="))
    return frozenset(word.removesuffix("=") for word in text.split())


SELECTING = _group("""
    --all-extras --all-groups --all-packages --binary --build --dev --editable --extra= --group= --no-all-extras
    --no-binary --no-binary-package= --no-build --no-build-package= --no-default-groups --no-dev --no-editable
    --no-editable-package= --no-extra= --no-group= --no-require-build-hashes --only-dev --only-group= --package=
    --require-build-hashes
""")
"""These choose among the locked packages and their files. Other nodes pass them to ``uv sync``."""

INSTALLING = _group("""
    -C= -f= -i= --allow-insecure-host= --build-isolation --config-setting= --config-settings= --config-settings-package=
    --default-index= --extra-index-url= --find-links= --index= --index-strategy= --index-url= --keyring-provider=
    --no-build-isolation --no-build-isolation-package= --no-index --trusted-host=
""")
"""These say where packages come from, and how they are built. Other nodes pass them to every installation."""

ADDING = _group("-w= --with= --with-editable= --with-requirements=")
"""These add packages. Other nodes get the driver's versions."""

VARIABLES = _group("--env-file= --no-env-file")
"""These choose files with variables, which `uv_env_file` sends."""

WITHOUT_PROJECT = _group("--no-project --no-workspace")
SCRIPT = _group("-s --gui-script --script")
_LOCATING = _group("-m --directory= --module --project=")
"""These three groups decide which project is sent."""

UNLOCKED = _group("--isolated --no-sync")
"""With these, the driver may have other versions than the lock file."""

_LOCKING = _group("""
    -P= -U --exclude-newer= --exclude-newer-package= --fork-strategy= --frozen --locked --no-frozen --no-locked
    --no-sources --no-sources-package= --no-upgrade --pre --prerelease= --prerelease-package= --resolution= --upgrade
    --upgrade-group= --upgrade-package=
""")
"""These have had their effect on the lock file before it is sent."""

_OF_THE_MACHINE = _group("""
    -h -n -p= -q -v --active --allow-python-downloads --cache-dir= --color= --compile --compile-bytecode --exact
    --force-reinstall --help --inexact --link-mode= --managed-python --max-recursion-depth= --native-tls --no-active
    --no-cache --no-cache-dir --no-color --no-compile --no-compile-bytecode --no-installer-metadata --no-managed-python
    --no-native-tls --no-offline --no-preview --no-progress --no-python-downloads --no-refresh --no-reinstall
    --no-system-certs --offline --preview --preview-feature= --preview-features= --python= --python-fetch=
    --python-preference= --quiet --refresh --refresh-package= --reinstall --reinstall-package= --show-resolution
    --show-settings --system-certs --tls-ca-store= --verbose
""")
"""These concern the output, the cache, the network or the interpreters of the driver's machine."""

_NOT_SENT = _group("--config-file= --no-config --python-platform= --variants-target=")
"""These may change what is installed, but other nodes follow their own configuration and platform."""

GROUPS = (
    SELECTING, INSTALLING, ADDING, VARIABLES, WITHOUT_PROJECT, SCRIPT, _LOCATING, UNLOCKED, _LOCKING, _OF_THE_MACHINE,
    _NOT_SENT,
)  # fmt: skip
_KNOWN = frozenset[str]().union(*GROUPS)


def parse(words: Sequence[str]) -> tuple[Options, str] | None:
    """Returns the options of the arguments of ``uv run``, and the first word of its command.

    Returns None for another subcommand.
    """
    options: Options = []
    rest = iter(words)
    running = False
    for word in rest:
        if word.startswith("-") and word not in ("-", "--"):
            for name, value in _split(word):
                takes_value = name in _WITH_VALUE or name.endswith(("-package", "-group"))
                options.append((name, (value or next(rest, "")) if takes_value else value or None))
        elif running:
            return options, next(rest, "") if word == "--" else word
        elif word == "run":
            running = True
        elif options and options[-1][0] not in _KNOWN and options[-1][1] is None:
            options[-1] = (options[-1][0], word)
        else:
            return None
    return None


def _split(word: str) -> list[tuple[str, str]]:
    """Returns the options of one word, such as "-qp3.12", with the values that the word has."""
    if word.startswith("--"):
        name, _, value = word.partition("=")
        return [(name, value)]
    found: list[tuple[str, str]] = []
    for end, letter in enumerate(word[1:], 2):
        if (name := f"-{letter}") in _WITH_VALUE or name not in _KNOWN:
            return [*found, (name, word[end:].removeprefix("="))]
        found.append((name, ""))
    return found


def words(options: Options, wanted: frozenset[str]) -> list[str]:
    """Returns the options of one group as arguments."""
    return [name if value is None else f"{name}={value}" for name, value in options if name in wanted]


def problems(options: Options) -> list[str]:
    """Returns a message for each option that other nodes do not get although they may need it.

    The messages leave out the values, which may contain passwords.
    """
    found: list[str] = []
    for name, value in dict(options).items():
        if name in _NOT_SENT:
            found.append(
                f"Other nodes install the packages without the option {name} of `uv run`, so they may get other "
                "builds. Put the settings that all nodes need into [tool.uv] of pyproject.toml."
            )
        elif name not in _KNOWN:
            advice = f" If it takes a value, write it as {name}=VALUE, or the later options are lost too."
            found.append(
                f"Mobula does not know the option {name} of `uv run`, so other nodes install the packages without it."
                + (advice if value is None else "")
            )
    return found
