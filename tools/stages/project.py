"""Sets up the small project of a test in the current directory, and runs its stages."""

import re
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
RUN = [sys.executable, ROOT / "tools/stages/run.py"]


def write(files):
    for name, text in files.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text(text)


def commit(files):
    """Writes the files, commits the whole project, and returns the commit."""
    write(files)
    script = """git init -q -b main 2>/dev/null; git add .
        git -c user.name=test -c user.email=test@example.com -c commit.gpgsign=false commit -q --allow-empty -m change
        git rev-parse HEAD"""
    return subprocess.check_output(["bash", "-ec", script], text=True).strip()


def define(recipes, slow=(), components="", limit_minutes=2, **settings):
    """Defines a stage for each recipe. The stages in `slow` are long, and the others are quick stages of CI."""
    tables = {"quick": "", "long": ""}
    for name in recipes:
        fields = [settings.get(name, ""), "" if name in slow else "ci = true"]
        fields.append("" if "of =" in fields[0] else "of = []")
        tables["long" if name in slow else "quick"] += f"{name} = {{ {', '.join(filter(None, fields))} }}\n"
    stages = "".join(f"[{kind}]\n{table}" for kind, table in tables.items())
    write(
        {
            "Makefile": "".join(f"{name}:\n\t@{recipe}\n" for name, recipe in recipes.items()),
            ".ci/stages.toml": f"limit_minutes = {limit_minutes}\n{stages}",
            ".ci/components.toml": f'[build]\nsource = ["Makefile"]\n{components}',
        }
    )


def verdicts(output):
    return dict(re.findall(r"^([\w-]+) +([a-z ]+?) +\d+:\d\d +\d+:\d\d", output, re.MULTILINE))


def run(*arguments, command=RUN):
    """Runs the runner, checks its exit status, and returns the verdicts in its table."""
    done = subprocess.run([*command, *arguments], stdout=subprocess.PIPE, text=True, timeout=240)
    print(done.stdout)
    found = verdicts(done.stdout)
    assert done.returncode == (0 if found.pop("all") == "passed" else 1)
    assert (done.returncode == 0) == (set(found.values()) <= {"passed"})
    return found
