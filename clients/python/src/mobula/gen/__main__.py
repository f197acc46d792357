"""``python -m mobula.gen``: writes a JSON schema of the remote functions and actors of modules."""

from __future__ import annotations

import argparse
import json
import sys
import traceback
from pathlib import Path

from mobula.gen import SchemaError, describe


def main() -> int:
    """Runs the command. Returns 0 for success, 2 for an error in a module, and 3 if the file cannot be written."""
    parser = argparse.ArgumentParser(
        prog="python -m mobula.gen",
        description=(
            "Write a schema of the remote functions and actors of modules. mobula-gen generates Go, "
            "Python and TypeScript stubs from it."
        ),
    )
    parser.add_argument("modules", nargs="+", metavar="MODULE", help="the import name of a module, such as shop.prices")
    parser.add_argument("-o", dest="file", metavar="FILE.json", help="the file to write (default: standard output)")
    given = parser.parse_args()
    schemas = []
    lines = []
    for name in given.modules:
        try:
            schemas.append(describe(name))
        except SchemaError as e:
            lines.append(str(e))
        except ModuleNotFoundError as e:
            if e.name is None or not f"{name}.".startswith(f"{e.name}."):
                raise
            lines.append(
                f"{name}: there is no such module; give its import name, "
                "and run the command in a folder from which it can be imported"
            )
        except Exception:  # of the module itself
            lines.append(f"{name} cannot be imported:\n{traceback.format_exc(limit=-1).rstrip()}")
    if lines:
        print("\n".join(lines), file=sys.stderr)
        return 2
    text = json.dumps(schemas if len(schemas) > 1 else schemas[0], indent=2, ensure_ascii=False) + "\n"
    if given.file is None:
        sys.stdout.write(text)
        return 0
    try:
        path = Path(given.file)
        if not path.exists() or path.read_text(encoding="utf-8") != text:
            path.write_text(text, encoding="utf-8")
    except OSError as e:
        print(f"{given.file} cannot be written: {e}", file=sys.stderr)
        return 3
    return 0


if __name__ == "__main__":
    sys.exit(main())
