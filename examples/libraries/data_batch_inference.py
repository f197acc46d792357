"""Batch inference: two actors classify a folder of images, and the predictions are saved as Parquet and scored.

The program generates the images. They show noisy stripes, and there is one folder for each direction.

Run it with `python examples/libraries/data_batch_inference.py`. It needs Mobula's `data` extra.
"""

import tempfile
from pathlib import Path

import numpy as np
from PIL import Image

from mobula import data
from mobula.data.expressions import col


def draw_images(folder, count):
    """Saves images of different sizes."""
    random = np.random.default_rng(0)
    for n in range(count):
        side = random.integers(32, 64)
        stripes = (np.arange(side) // 4 % 2 * 150 + random.integers(0, 100, (side, side))).astype(np.uint8)
        label, pixels = ("vertical", stripes) if n % 2 else ("horizontal", stripes.T)
        (folder / label).mkdir(parents=True, exist_ok=True)
        Image.fromarray(pixels).save(folder / label / f"{n}.png")


class Classifier:
    """Each actor creates one instance, so a real model would load its weights in the constructor."""

    def __init__(self):
        self.labels = np.array(["horizontal", "vertical"])

    def __call__(self, batch):
        """Adds a prediction for each image. Stripes are perpendicular to the axis along which pixels change most."""
        images = batch.pop("image") / 255
        changes = [np.abs(np.diff(images, axis=axis)).mean(axis=(1, 2)) for axis in (1, 2)]
        return {**batch, "prediction": self.labels[np.argmax(changes, axis=0)]}


with tempfile.TemporaryDirectory() as scratch:
    inputs = Path(scratch, "images")
    outputs = Path(scratch, "predictions")
    draw_images(inputs, 200)

    images = data.read_images(
        inputs, size=(32, 32), include_paths=True, partitioning=data.Partitioning("dir", inputs, ["label"])
    )
    predictions = images.map_batches(Classifier, concurrency=2, batch_size=32)
    predictions.write_parquet(outputs)
    predictions.explain()

    checked = data.read_parquet(outputs).with_column("right", col("prediction") == col("label"))
    scores = checked.groupby("label").sum("right").take_all()
    print(scores)
    assert scores == [{"label": "horizontal", "sum(right)": 100}, {"label": "vertical", "sum(right)": 100}]
