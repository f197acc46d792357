"""Runs the program of docs/deploy/vllm.md with the tiny model, and without CUDA graphs."""

import re
from pathlib import Path

PAGE = Path(__file__).resolve().parents[6] / "docs" / "deploy" / "vllm.md"
SHOWN_MODEL = '"/models/my-model"'

if __name__ == "__main__":
    [program] = re.findall(r"```python\n(.*?)```", PAGE.read_text(), re.DOTALL)
    assert SHOWN_MODEL in program
    exec(program.replace(SHOWN_MODEL, f"{str(Path('model').absolute())!r}, enforce_eager=True"))
    answer = globals()["answer"]
    assert answer.outputs[0].text == Path("expected.txt").read_text(), answer
