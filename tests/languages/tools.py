"""Functions and a class of Python that all languages call; see languages_test.go."""

import os
import time

import mobula

relays = []  # they live on, so that their spans are exported


def add(a, b):
    return a + b


def echo(value):
    return value


def relay(a, b):
    from opentelemetry import baggage, context

    context.attach(baggage.set_baggage("way", f"{baggage.get_baggage('way')} python"))
    relays.append(mobula.typescript_actor("./tools.js#Relay").remote())
    return mobula.get(relays[-1].add.remote(a, b))


def count(n):
    yield from range(n)


def fail(text):
    raise ValueError(text)


def die():
    os._exit(3)


def wait():
    while True:
        time.sleep(0.01)


def double(xs):
    return 2 * xs


class Counter:
    def __init__(self, n):
        self.n = n

    def add(self, by):
        self.n += by
        return self.n
