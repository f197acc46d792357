"""The parts of the loop. Each can lose its process or its machine at any moment, and then starts again."""

import asyncio
import contextlib
import os
import random
import statistics
import threading
import time
import uuid
from dataclasses import dataclass
from pathlib import Path

import torch
from model import PROMPTS, TRAINED_TENSORS, Model, score
from starlette.requests import Request

import mobula
from mobula.exceptions import GetTimeoutError, ObjectLostError
from mobula.util.weights import WeightStore


@dataclass(frozen=True)
class Batch:
    """Scored samples of one prompt. ``version`` is that of the weights which have generated them."""

    ids: list[str]
    tokens: list[list[int]]
    rewards: list[float]
    version: int


class Ledger:
    """The history of the training. A step counts if and only if it is recorded here."""

    def __init__(self) -> None:
        self.steps: list[dict] = []

    def history(self) -> list[dict]:
        """Returns the recorded steps."""
        return self.steps

    def has_used(self, ids: list[str]) -> bool:
        """Reports whether a recorded step has used one of these samples."""
        return not set(ids).isdisjoint(used for step in self.steps for used in step["samples"])

    def record(self, step: dict) -> bool:
        """Records a step, unless it does not follow the last step or uses a sample again."""
        if step["number"] != len(self.steps) + 1 or self.has_used(step["samples"]):
            return False
        self.steps.append(step)
        return True

    def __checkpoint__(self) -> list[dict]:
        return self.steps

    def __restore__(self, steps: list[dict]) -> None:
        self.steps = steps


class Trainer:
    """Trains in float32, and publishes in bfloat16.

    A step writes its checkpoint, records it in the ledger, and only then publishes. If the trainer is lost before the
    record, the step has never happened. If it is lost after the record, its successor loads that checkpoint.
    """

    def __init__(self, name: str, rate: float, folder: Path, ledger: mobula.ActorHandle, store: WeightStore) -> None:
        self.folder, self.ledger, self.store = folder, ledger, store
        self.model = Model(name)
        self.trained = dict(list(self.model.network.named_parameters())[-TRAINED_TENSORS:])
        self.optimizer = torch.optim.Adam([tensor.requires_grad_() for tensor in self.trained.values()], lr=rate)
        self.restore()

    def restore(self) -> None:
        """Continues from the last recorded step."""
        history = mobula.get(self.ledger.history.remote())
        self.number = len(history)
        if history:
            saved = torch.load(self.folder / history[-1]["checkpoint"])
            self.model.network.load_state_dict(saved["weights"], strict=False)
            self.optimizer.load_state_dict(saved["optimizer"])
        self.publish()

    def learn(self, batch: Batch) -> int:
        """Takes a step with a batch, unless the history already has that batch. Returns the number of steps."""
        if mobula.get(self.ledger.has_used.remote(batch.ids)):
            return self.number  # This call is a retry, and its first attempt has got as far as the record.
        self.optimizer.zero_grad()
        self.model.loss(batch.tokens, batch.rewards).backward()
        self.optimizer.step()
        self.number += 1
        step = {
            "number": self.number,
            "samples": batch.ids,
            "reward": statistics.mean(batch.rewards),
            "version": batch.version,
            "checkpoint": self.save(),
        }
        if not mobula.get(self.ledger.record.remote(step)):
            self.restore()  # The last record of a lost trainer has arrived after this trainer had started.
            return self.number
        self.publish()
        for path in self.folder.glob("step-*.pt"):
            if path.name != step["checkpoint"]:
                path.unlink()
        return self.number

    def save(self) -> str:
        """Writes a checkpoint under a new name, and returns that name once the file would survive a power cut."""
        path = self.folder / f"step-{self.number}-{uuid.uuid4().hex}.pt"
        torch.save({"weights": self.trained, "optimizer": self.optimizer.state_dict()}, path)
        for each in (path, self.folder):
            descriptor = os.open(each, os.O_RDONLY)
            os.fsync(descriptor)
            os.close(descriptor)
        return path.name

    def publish(self) -> None:
        """Offers the weights to the samplers and to the service."""
        self.store.publish(self.model.rounded_weights())


class Follower:
    """A model that follows the published weights. Version 0 stands for the pretrained weights."""

    def __init__(self, name: str, store: WeightStore) -> None:
        self.model, self.store = Model(name), store
        self.weights = self.model.rounded_weights()  # The store's patches apply to these.
        self.version = 0

    def refresh(self, timeout: float) -> None:
        """Takes the newest weights. If they are lost or late, the model keeps its present version."""
        with contextlib.suppress(GetTimeoutError, ObjectLostError):
            if self.store.latest_version(timeout=timeout) != self.version:
                self.version = self.store.update(self.weights, timeout=timeout).version
                self.model.network.load_state_dict(self.weights)


class Sampler(Follower):
    """Generates and scores samples."""

    def sample(self, count: int) -> Batch:
        """Returns new samples from the newest weights."""
        self.refresh(timeout=60)
        while not self.version:  # The pretrained weights may be far from the trainer's, which publishes when it starts.
            time.sleep(0.5)
            self.refresh(timeout=60)
        tokens, texts = self.model.generate(random.choice(PROMPTS), count)
        return Batch([uuid.uuid4().hex for _ in texts], tokens, [score(text) for text in texts], self.version)


class Writer(Follower):
    """Answers HTTP requests."""

    def __init__(self, name: str, store: WeightStore) -> None:
        super().__init__(name, store)
        self.lock = threading.Lock()  # No request may use the model while another request updates it.

    async def __call__(self, request: Request) -> dict:
        """Continues the parameter ``prompt``."""
        return await asyncio.to_thread(self.write, request.query_params.get("prompt") or PROMPTS[0])

    def write(self, prompt: str) -> dict:
        """Returns a continuation from the newest weights."""
        with self.lock:
            self.refresh(timeout=10)
            _, (text,) = self.model.generate(prompt, 1)
            return {"text": text, "reward": score(text), "version": self.version}
