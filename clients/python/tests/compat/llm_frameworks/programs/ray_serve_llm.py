from pathlib import Path

import requests
from ray import serve
from ray.serve.llm import LLMConfig, build_openai_app

config = LLMConfig(
    model_loading_config={"model_id": "tiny", "model_source": str(Path("model").absolute())},
    engine_kwargs={"tensor_parallel_size": 2, "enforce_eager": True},
)
serve.run(build_openai_app({"llm_configs": [config]}))
answer = requests.post(
    "http://127.0.0.1:8000/v1/completions", json={"model": "tiny", "prompt": "Hello", "temperature": 0, "max_tokens": 8}
)
assert answer.ok and answer.json()["choices"][0]["text"] == Path("expected.txt").read_text(), answer.text
serve.shutdown()
