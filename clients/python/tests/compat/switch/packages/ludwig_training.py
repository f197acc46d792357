"""Ludwig: its Ray backend prepares a table, trains a classifier and predicts."""
# requires: ludwig[distributed]==0.17.10
# conda: python=3.12

import numpy as np
import pandas as pd
import ray
from ludwig.api import LudwigModel

points = np.random.default_rng(0).normal(size=(400, 2))
table = pd.DataFrame({"x": points[:, 0], "y": points[:, 1], "above": points.sum(axis=1) > 0})
table.to_parquet("points.parquet")
config = {
    "input_features": [{"name": "x", "type": "number"}, {"name": "y", "type": "number"}],
    "output_features": [{"name": "above", "type": "binary"}],
    "trainer": {"epochs": 4, "batch_size": 32, "learning_rate": 0.1},
    "backend": {"type": "ray", "trainer": {"num_workers": 1, "use_gpu": False}},
}
ray.init(num_cpus=3)
model = LudwigModel(config)
model.train(dataset="points.parquet")
predictions, _ = model.predict(dataset="points.parquet")
assert (predictions.compute()["above_predictions"].to_numpy() == table["above"].to_numpy()).mean() > 0.9
print("OK")
