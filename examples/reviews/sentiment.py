"""Rates the sentiment of a text by its words."""

import math
import re
from collections import Counter
from dataclasses import dataclass

import mobula

# A language model wrote these sentences and their labels for this example.
GOOD = """
the tea is wonderful and the cup is lovely
it works well and i am happy with it
great colour, warm light, i would buy it again
fast delivery and friendly people
the best lamp that i ever had
"""
BAD = """
it broke after a week and nobody answers
the colour is ugly and the light is cold
late delivery, the box was open and the cup was broken
a bad lamp, i want my money back
it never worked and i am sad about it
"""


@dataclass(frozen=True)
class Judgement:
    """The model's rating of a text."""

    good: float
    """The probability that the text is positive, from 0 to 1."""
    because: list[str]
    """The words with the most influence on the rating, the strongest first."""


def words(text: str) -> list[str]:
    return re.findall(r"[a-z]+", text.lower())


@mobula.remote
class Model:
    """Naive Bayes over single words."""

    def __init__(self) -> None:
        good = Counter(words(GOOD))
        bad = Counter(words(BAD))
        known = good.keys() | bad.keys()
        total = [sum(c.values()) + len(known) for c in (good, bad)]
        self._weights = {w: math.log((good[w] + 1) / total[0]) - math.log((bad[w] + 1) / total[1]) for w in known}

    def judge(self, text: str) -> Judgement:
        """Rates a text. A text without any known word gets 0.5."""
        found = {w: self._weights[w] for w in words(text) if w in self._weights}
        strongest = sorted(found, key=lambda w: (-abs(found[w]), w))
        return Judgement(good=1 / (1 + math.exp(-sum(found.values()))), because=strongest[:3])
