"""The programs of examples/frameworks work.

Each asserts its own result. Their large packages are installed once, into .venv-frameworks.
"""

import os
import subprocess

import pytest
from support.environments import PROJECT, python_with_packages

pytestmark = [pytest.mark.timeout(900), pytest.mark.usefixtures("binary")]


@pytest.mark.parametrize(
    ("name", "backend"), [("jax_tasks.py", "jax"), ("serve_keras.py", "jax"), ("serve_keras.py", "tensorflow")]
)
def test_example_works(name, backend, tmp_path):
    packages = "jax==0.12.2", "keras==3.16.0", "tensorflow==2.22.1"
    python = python_with_packages("frameworks", *packages, older=("numpy<2.6",))  # TensorFlow fails on import with 2.6.
    env = {**os.environ, "HOME": str(tmp_path), "KERAS_BACKEND": backend, "JAX_PLATFORMS": "cpu"}
    subprocess.run(
        [python, PROJECT.parents[1] / "examples" / "frameworks" / name], cwd=tmp_path, env=env, timeout=300, check=True
    )
