"""Starts this interpreter again with Mobula's entries in PYTHONPATH, which pixi's activation may have replaced.

A worker runs this file as a script, before its own arguments. The command of a submission may be any task of pixi, so
its interpreter finds this file as the module usercustomize. The supervisor has set PYTHONUSERBASE for that purpose.
"""

import os
import sys


def _restore_path() -> None:
    site = os.path.dirname(os.path.realpath(__file__))
    entries = [entry for entry in os.environ.get("PYTHONPATH", "").split(os.pathsep) if entry]
    if not any(entry.endswith("/mobula/_runtime_env/_site") for entry in entries):
        entries.insert(0, site)
        if os.environ.get("MOBULA_RAY", "") not in ("", "0"):
            entries.append(os.path.normpath(site + "/../../ray/_path"))
        os.environ["PYTHONPATH"] = os.pathsep.join(entries)


def _restore_user_base() -> None:
    if base := os.environ.pop("MOBULA_USER_BASE", ""):
        os.environ["PYTHONUSERBASE"] = base
    else:
        os.environ.pop("PYTHONUSERBASE", None)


def _start_again(arguments: "list[str]") -> None:
    _restore_path()
    os.execv(sys.executable, [sys.executable, *arguments])


if __name__ == "__main__":
    _start_again([word for word in sys.orig_argv[1:] if word != sys.argv[0]])
elif __name__ == "usercustomize" and "MOBULA_USER_BASE" in os.environ:
    _restore_user_base()
    # A program that embeds Python cannot be started in this way.
    if sys.orig_argv and os.path.basename(sys.orig_argv[0]).startswith("python"):
        _start_again(sys.orig_argv[1:])
