"""Writes gitignore.json: trees with .gitignore files, and the files that `git check-ignore` leaves out of each.

With --check, it only says whether that file is up to date.
"""

from __future__ import annotations

import argparse
import json
import os
import random
import re
import subprocess
import sys
import tempfile
from pathlib import Path

Case = tuple[dict[str, str], list[str]]
"""The text of each .gitignore by its path, and the paths of the other files."""

# Each example has the lines of the top .gitignore, and then the files. Both are separated by "|".
EXAMPLES = [
    ("*.log|!keep.log", "a.log|d/e.log|d/keep.log|log"),
    ("build/", "build/x|d/build/x|e/build|rebuild/x"),
    ("/build|a/b", "build/x|d/build|a/b/c|d/a/b"),
    ("a/**/b|**/c|d/**", "a/b|a/x/y/b|a/z|c|x/c/y|d/e/f|x/d/e"),
    ("a/***/b", "a/b|a/x/b|a/x/y/b"),
    ("*|!keep.py", "a|keep.py|d/keep.py"),
    ("*|!*/|!*.py", "a.py|a.key|d/b.py|d/b.key"),
    ("data/*|!data/keep", "data/a|data/keep/b"),
    ("data*|!data_small", "data_large/a|data_small/a"),
    ("data/|!data/keep", "data/a|data/keep"),
    ("*.csv|!data/", "a.csv|data/b.csv"),
    ("a[!x]b|c[+-9]d", "a/b|a-b|axb|c/d|c.d"),
    ("[]a]|[b-]x|[+--]y|[a&&b]z", "]|a|-x|bx|,y|&z|cz"),
    ("[z-a]|[|[!]|[[:unknown:]]|b\\", "a|z|[|!|u|b|b\\"),
    ("v[[:digit:]]|[![:alpha:]]x", "v1|va|1x|ax"),
    ("\\[!a]|[\\]]x", "[!a]|[^a]|]x"),
    ("# a||\\#b|\\!c", "# a|#b|!c"),
    ("a  |b\\  |c\\\\ ", "a|a |b|b |c\\"),
    ("\ufeffa\r|b\\ \r|", "a|b |c"),
    ("é*|/|!", "été|e"),
]
NESTED: list[Case] = [
    ({".gitignore": "*.log", "d/.gitignore": "!keep.log"}, ["keep.log", "d/keep.log", "d/e/keep.log", "d/a.log"]),
    ({".gitignore": "d/", "d/.gitignore": "!keep"}, ["d/keep"]),
    ({".gitignore": "!a", "d/.gitignore": "/a"}, ["a", "d/a", "d/e/a"]),
]
DIRECTORIES = ["a", "b", "ab", "a-"]
FILES = ["a", "b", "ab", "a.c", "B1", "-", "]", "[a]", "!a", "#", "a ", "*", "\\"]
WILDCARDS = ["*", "*", "?", "[ab]", "[!a]", "[^b]", "[a-c]", "[b-a]", "[]a]", "[a-]", "[+-a]", "[a/]", "[\\]]", "["]
WILDCARDS += ["[[:lower:]]", "[[:punct:]1]", "[[:a]"]


def random_pattern(rng: random.Random, path: str) -> str:
    """Derives a pattern from a path, so that it often matches."""

    def blur(char: str) -> str:
        return rng.choices([char, "\\" + char, rng.choice(WILDCARDS)], [6, 1, 3])[0]

    names = path.split("/")
    first = rng.randrange(len(names))
    chosen = names[first : rng.randint(first + 1, len(names))]
    # Versions of git disagree about two stars that are only a part of a name.
    segments = [re.sub(r"\*+", "*", "".join(map(blur, name))) for name in chosen]
    if rng.random() < 0.3:
        segments.insert(rng.randint(0, len(segments)), "**")
    return (
        rng.choice(["", "", "!"]) + rng.choice(["", "", "/"]) + "/".join(segments) + rng.choice(["", "", "", "/", " "])
    )


def random_case(seed: int) -> Case:
    """Returns a small tree with one or two .gitignore files."""
    rng = random.Random(seed)
    paths = {"/".join([*rng.choices(DIRECTORIES, k=rng.randrange(3)), rng.choice(FILES)]) for _ in range(8)}
    files = sorted(path for path in paths if not any(other.startswith(path + "/") for other in paths))
    ignore_files = {}
    for prefix in ("", rng.choice(DIRECTORIES) + "/"):
        if below := [path.removeprefix(prefix) for path in files if path.startswith(prefix)]:
            lines = [random_pattern(rng, rng.choice(below)) for _ in range(rng.randint(1, 4))]
            ignore_files[prefix + ".gitignore"] = "\n".join(line for line in lines if not line.startswith(" "))
    return ignore_files, files


def ask_git(cases: list[Case]) -> set[str]:
    """Returns the ignored files, each below the number of its case."""
    environment = {"PATH": os.environ["PATH"], "GIT_CONFIG_NOSYSTEM": "1"}  # No configuration adds patterns.
    with tempfile.TemporaryDirectory() as root:
        subprocess.run(["git", "init", "--quiet", "--template=", root], env=environment, check=True)
        for number, (ignore_files, files) in enumerate(cases):
            for name, text in (dict.fromkeys(files, "") | ignore_files).items():
                path = Path(root, str(number), name)
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_bytes(text.encode())
        paths = "".join(f"{number}/{name}\0" for number, (_, files) in enumerate(cases) for name in files)
        command = ["git", "-c", "core.ignoreCase=false", "check-ignore", "--no-index", "--stdin", "-z"]
        return set(
            subprocess.check_output(command, input=paths.encode(), cwd=root, env=environment).decode().split("\0")
        )


def main() -> None:
    """Writes or checks the file."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true")
    parser.add_argument("--seeds", type=int, default=300, help="the number of random cases")
    options = parser.parse_args()
    cases = [({".gitignore": lines.replace("|", "\n")}, files.split("|")) for lines, files in EXAMPLES]
    cases += NESTED + [random_case(seed) for seed in range(options.seeds)]
    ignored = ask_git(cases)
    lines = []
    for number, (ignore_files, files) in enumerate(cases):
        kept = sorted(name for name in files if f"{number}/{name}" not in ignored)
        lines.append(json.dumps({"patterns": ignore_files, "kept": kept, "ignored": sorted({*files} - {*kept})}))
    text = "[\n" + ",\n".join(lines) + "\n]\n"
    target = Path(__file__).with_suffix(".json")
    if not options.check:
        target.write_text(text)
    elif target.read_text() != text:
        sys.exit(f"{target} is stale: run {sys.argv[0]}")


if __name__ == "__main__":
    main()
