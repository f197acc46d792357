"""Serves two models with one FastAPI ingress. One detects the language of a review, and the other scores it.

Run it with `python examples/libraries/serve_composition.py`. It needs Mobula's `serve` extra, fastapi and requests.
"""

import requests
from fastapi import FastAPI

from mobula import serve

api = FastAPI()
SMALL = {"num_cpus": 0.25}


@serve.deployment(ray_actor_options=SMALL)
def detect(text):
    return "de" if {"der", "die", "das", "ist"} & set(text.lower().split()) else "en"


@serve.deployment(num_replicas=2, ray_actor_options=SMALL)
class Sentiment:
    def __init__(self, weights):
        self.weights = weights

    def score(self, text, language):
        return sum(self.weights[language].get(word, 0) for word in text.lower().split())


@serve.deployment(ray_actor_options=SMALL)
@serve.ingress(api)
class Reviews:
    def __init__(self, detector, sentiment):
        self.detector = detector
        self.sentiment = sentiment

    @api.get("/review")
    async def review(self, text: str):
        language = self.detector.remote(text)
        score = self.sentiment.score.remote(text, language)  # runs when the language is known
        return {"language": await language, "score": await score}


url = serve.start(http_options={"port": 0}).root_url  # picks a free port; the default is 8000
serve.run(Reviews.bind(detect.bind(), Sentiment.bind({"en": {"gift": 1}, "de": {"gift": -1}})))

answers = [requests.get(f"{url}/review", params={"text": text}).json() for text in ("What a gift", "Das ist Gift")]
print(answers)
assert answers == [{"language": "en", "score": 1}, {"language": "de", "score": -1}]
