"""A FastAPI ingress composes two models, and streams an answer whose end waits until its beginning was read."""

import asyncio
import socket

import ray
import requests
from fastapi import FastAPI, HTTPException
from fastapi.responses import StreamingResponse
from pydantic import BaseModel
from ray import serve

# While this socket is bound, the system gives its port to no other program. It does not listen, so the proxy can use
# the port.
reserved = socket.socket()
reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
reserved.bind(("127.0.0.1", 0))
port = reserved.getsockname()[1]
url = f"http://127.0.0.1:{port}"
ray.init(num_cpus=4)
serve.start(http_options={"port": port})

api = FastAPI()


class Review(BaseModel):
    text: str


@serve.deployment
def tokenize(text):
    return text.lower().split()


@serve.deployment
class Scorer:
    def __init__(self, good):
        self.good = good

    def score(self, words):
        return sum(word in self.good for word in words) / len(words)


@serve.deployment
@serve.ingress(api)
class Reviews:
    def __init__(self, tokenizer, scorer):
        self.tokenizer = tokenizer
        self.scorer = scorer
        self.read = asyncio.Event()

    @api.post("/score", status_code=201)
    async def score(self, review: Review):
        if not review.text:
            raise HTTPException(400, "no text")
        return {"score": await self.scorer.score.remote(self.tokenizer.remote(review.text))}

    @api.get("/stream")
    def stream(self):
        async def lines():
            yield "first\n"
            await self.read.wait()
            yield "last\n"

        return StreamingResponse(lines(), media_type="text/plain")

    @api.post("/read")
    async def was_read(self):
        self.read.set()


serve.run(Reviews.bind(tokenize.bind(), Scorer.bind({"good"})), route_prefix="/reviews")
answer = requests.post(f"{url}/reviews/score", json={"text": "Good film"})
assert (answer.status_code, answer.json()) == (201, {"score": 0.5})
assert requests.post(f"{url}/reviews/score", json={"text": ""}).json() == {"detail": "no text"}
assert requests.post(f"{url}/reviews/score", json={}).status_code == 422
assert "/score" in requests.get(f"{url}/reviews/openapi.json").json()["paths"]

with requests.get(f"{url}/reviews/stream", stream=True) as answer:
    lines = answer.iter_lines(chunk_size=None)
    assert next(lines) == b"first"
    requests.post(f"{url}/reviews/read")
    assert list(lines) == [b"last"]
