from pathlib import Path

import ray
from ray.data.llm import build_processor, vLLMEngineProcessorConfig

config = vLLMEngineProcessorConfig(
    model_source=str(Path("model").absolute()),
    engine_kwargs={"tensor_parallel_size": 2, "distributed_executor_backend": "ray", "enforce_eager": True},
    chat_template_stage=False,
    tokenize_stage=False,
    detokenize_stage=False,
)
processor = build_processor(
    config, preprocess=lambda row: {"prompt": "Hello", "sampling_params": {"temperature": 0, "max_tokens": 8}}
)
rows = processor(ray.data.range(4, override_num_blocks=1)).take_all()
assert [row["generated_text"] for row in rows] == [Path("expected.txt").read_text()] * 4, rows
