"""Sets up the runtime environment of a submission's entrypoint.

It runs as ``python -m mobula._runtime_env.entrypoint REQUEST RESULT``.

The supervisor runs it for packages, wheels and downloads. REQUEST is a file with the runtime environment. RESULT gets
the fields of ``layout`` in services/jobs/internal/supervisor. Both are JSON.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Mapping
from typing import Any

from mobula._runtime_env.fields import check_job
from mobula._runtime_env.prepare import SetupError, prepare


def layout(given: Mapping[str, Any]) -> dict[str, Any]:
    """Sets up an environment, and says where its parts are, or why that has failed."""
    try:
        env = check_job(given)
        env.pop("py_executable", None)  # It starts workers. The entrypoint names its own program.
        _, directory, path, _, variables = prepare(env)
    except (SetupError, OSError, TypeError, ValueError) as e:
        return {"error": str(e) or type(e).__name__}
    packages = {"variables": variables} if env.get("conda") else {"virtual_env": variables.get("VIRTUAL_ENV", "")}
    return {"directory": directory, "path": path, **packages}


def main(request: str, result: str) -> None:
    """Handles the request in one file, and writes the result to another."""
    with open(request, encoding="utf-8") as file:
        found = layout(json.load(file))
    with open(result, "w", encoding="utf-8") as file:
        json.dump(found, file)


if __name__ == "__main__":
    main(*sys.argv[1:])
