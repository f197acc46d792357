"""Serves a Keras model over HTTP, and batches concurrent requests.

Run it with `python examples/frameworks/serve_keras.py`. It needs Mobula's `serve` extra, keras, requests, and the
backend that KERAS_BACKEND names (by default tensorflow).
"""

import tempfile
from concurrent.futures import ThreadPoolExecutor

import keras
import numpy as np
import requests

from mobula import serve


@serve.deployment
class Classifier:
    def __init__(self, path):
        self.model = keras.saving.load_model(path)  # In a cluster, every node must be able to read the file.

    @serve.batch(max_batch_size=16)
    async def predict(self, points):
        return self.model.predict_on_batch(np.array(points, np.float32))[:, 0].tolist()

    async def __call__(self, request):
        return {"probability": await self.predict(await request.json())}


keras.utils.set_random_seed(0)
points = np.random.default_rng(0).normal(size=(512, 2)).astype(np.float32)
model = keras.Sequential(
    [keras.Input((2,)), keras.layers.Dense(8, activation="relu"), keras.layers.Dense(1, activation="sigmoid")]
)
model.compile(keras.optimizers.Adam(0.05), "binary_crossentropy")
model.fit(points, (points.sum(axis=1) > 0).astype(np.float32), epochs=3, verbose=0)

with tempfile.TemporaryDirectory() as directory, ThreadPoolExecutor(8) as clients:
    model.save(f"{directory}/model.keras")
    url = serve.start(http_options={"port": 0}).root_url  # picks a free port; the default is 8000
    serve.run(Classifier.bind(f"{directory}/model.keras"))
    answers = list(
        clients.map(lambda point: requests.post(url, json=point).json()["probability"], points[:32].tolist())
    )
    serve.shutdown()

print(np.round(answers, 2))
np.testing.assert_allclose(answers, model.predict_on_batch(points[:32])[:, 0], atol=1e-5)
