"""Python code that never finishes by itself; see stopping_test.go."""

import asyncio
import itertools
import time
from pathlib import Path


def ticks(path):
    try:
        while True:
            yield 1
            time.sleep(0.001)
    finally:
        Path(path).touch()


async def aticks(path):
    try:
        while True:
            yield 1
            await asyncio.sleep(0.001)
    finally:
        Path(path).touch()


def spin():
    sum(itertools.repeat(0))  # holds the GIL, and runs no signal handler


class Clock:
    def ticks(self, path):
        yield from ticks(path)


class AsyncClock(Clock):
    async def aticks(self, path):
        try:
            while True:
                yield 1
                await asyncio.sleep(0.001)
        finally:
            Path(path).touch()
