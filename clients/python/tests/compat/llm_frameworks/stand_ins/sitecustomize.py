"""Loads the stand-in of a framework that has no plugins for devices, just before a process imports that framework."""

import importlib
import sys

STAND_INS = {"cosmos_xenna": "xenna_stand_in", "openrlhf": "openrlhf_stand_in"}


class Finder:
    def find_spec(self, name, path=None, target=None):
        if name in STAND_INS:
            importlib.import_module(STAND_INS[name])


sys.meta_path.insert(0, Finder())
