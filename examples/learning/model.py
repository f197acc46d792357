"""The language model, and its task: to continue a sentence with different words that have no letter "e"."""

import re

import torch
from transformers import AutoModelForCausalLM, AutoTokenizer

PROMPTS = ["My dog is", "This morning I", "In a small town", "All of us want"]
NEW_TOKENS = 8
TRAINED_TENSORS = 14
"""Only so many of the last parameters are trained, which keeps a step cheap. In GPT-2, they are the last layer."""


def score(text: str) -> float:
    """Returns the reward of a continuation, from 0 to 1."""
    words = set(re.findall(r"\b[a-z]{2,}\b", text.lower()))
    return min(sum("e" not in word for word in words) / NEW_TOKENS, 1.0)


class Model:
    """A causal language model and its tokenizer, from a name on the Hugging Face Hub or from a folder.

    It computes in float32, because bfloat16 is many times slower on a CPU that has no instructions for it.
    """

    def __init__(self, name: str) -> None:
        self.tokenizer = AutoTokenizer.from_pretrained(name)
        self.network = AutoModelForCausalLM.from_pretrained(name, dtype=torch.float32).eval().requires_grad_(False)

    def rounded_weights(self) -> dict[str, torch.Tensor]:
        """Returns the weights in bfloat16. A step changes few of those, so its patch is small."""
        return {name: t.bfloat16() if t.is_floating_point() else t for name, t in self.network.state_dict().items()}

    def generate(self, prompt: str, count: int) -> tuple[list[list[int]], list[str]]:
        """Samples continuations. Returns their tokens, which begin with those of the prompt, and their texts."""
        tokens = self.network.generate(
            **self.tokenizer([prompt] * count, return_tensors="pt", return_token_type_ids=False),
            do_sample=True,
            top_k=0,
            min_new_tokens=NEW_TOKENS,
            max_new_tokens=NEW_TOKENS,
            pad_token_id=self.tokenizer.eos_token_id,
        )
        return tokens.tolist(), self.tokenizer.batch_decode(tokens[:, -NEW_TOKENS:])

    def loss(self, tokens: list[list[int]], rewards: list[float]) -> torch.Tensor:
        """Returns the loss of REINFORCE for continuations of one prompt. Their mean reward is the baseline."""
        sequences, reward = torch.tensor(tokens), torch.tensor(rewards)
        logits = self.network(sequences[:, :-1], logits_to_keep=NEW_TOKENS).logits
        likelihoods = logits.log_softmax(-1).gather(-1, sequences[:, -NEW_TOKENS:, None]).sum((1, 2))
        return -((reward - reward.mean()) / (reward.std() + 1e-6) * likelihoods).mean()
