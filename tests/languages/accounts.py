"""An actor with a state; see ends.py. A file in the folder ``faults`` makes the step with its name fail."""

import os
import sys
from pathlib import Path

import mobula


class Account:
    def __init__(self, faults):
        self.faults, self.balance = Path(faults), 0
        self._check("constructor")

    def _check(self, step):
        if (self.faults / step).exists():
            raise RuntimeError(f"the {step} is broken")

    def deposit(self, amount):
        self.balance += amount
        return self.balance

    def pid(self):
        return os.getpid()

    def quit(self, status):
        self.balance = -1
        sys.exit(status)

    def leave(self):
        mobula.exit_actor()

    def __checkpoint__(self):
        return self.balance

    def __restore__(self, balance):
        self._check("restore")
        self.balance = balance
