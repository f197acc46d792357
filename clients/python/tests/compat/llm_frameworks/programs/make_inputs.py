"""Writes a tiny model with random weights, what Transformers generates with it, and prompts for the trainers."""

import json
import string
from pathlib import Path

import torch
from tokenizers import Tokenizer, decoders, models
from transformers import LlamaConfig, LlamaForCausalLM, PreTrainedTokenizerFast

tokens = ["<pad>", "<eos>", *string.ascii_letters, *string.digits]
characters = Tokenizer(models.BPE({token: index for index, token in enumerate(tokens)}, []))
characters.decoder = decoders.Fuse()
tokenizer = PreTrainedTokenizerFast(tokenizer_object=characters, pad_token="<pad>", eos_token="<eos>")
tokenizer.chat_template = "{% for message in messages %}{{ message.content }}{% endfor %}"
tokenizer.save_pretrained("model")

torch.manual_seed(0)
sizes = {
    "hidden_size": 32,
    "intermediate_size": 32,
    "num_hidden_layers": 1,
    "num_attention_heads": 4,
    "max_position_embeddings": 128,
}
model = LlamaForCausalLM(
    LlamaConfig(vocab_size=len(tokens), pad_token_id=0, bos_token_id=None, eos_token_id=1, **sizes)
)
model.save_pretrained("model")
generated = model.generate(torch.tensor([tokenizer.encode("Hello")]), max_new_tokens=8, do_sample=False)
Path("expected.txt").write_text(tokenizer.decode(generated[0, len("Hello") :], skip_special_tokens=True))

rows = (
    {"prompt": [{"role": "user", "content": f"Hello{i}"}], "data_source": "test", "reward_model": {"ground_truth": ""}}
    for i in range(8)
)
Path("prompts.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
