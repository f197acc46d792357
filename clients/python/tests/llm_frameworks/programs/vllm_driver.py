from pathlib import Path

from vllm import LLM, SamplingParams

if __name__ == "__main__":
    llm = LLM(
        str(Path("model").absolute()), tensor_parallel_size=4, distributed_executor_backend="ray", enforce_eager=True
    )
    [answer] = llm.generate("Hello", SamplingParams(temperature=0, max_tokens=8))
    assert answer.outputs[0].text == Path("expected.txt").read_text(), answer
