"""Serves a scikit-learn model over HTTP, and batches concurrent requests.

Run it with `python examples/libraries/serve_sklearn.py`. It needs Mobula's `serve` extra, scikit-learn and requests.
"""

from concurrent.futures import ThreadPoolExecutor

import requests
from sklearn.datasets import load_iris
from sklearn.tree import DecisionTreeClassifier

from mobula import serve


@serve.deployment
class Classifier:
    def __init__(self, model, names):
        self.model = model
        self.names = names

    @serve.batch(max_batch_size=16)
    async def predict(self, flowers):
        return self.names[self.model.predict(flowers)]

    async def __call__(self, request):
        return {"species": await self.predict(await request.json())}


iris = load_iris()
model = DecisionTreeClassifier(random_state=0).fit(iris.data, iris.target)

url = serve.start(http_options={"port": 0}).root_url  # picks a free port; the default is 8000
serve.run(Classifier.bind(model, iris.target_names), route_prefix="/iris")

with ThreadPoolExecutor(16) as clients:
    answers = list(clients.map(lambda flower: requests.post(f"{url}/iris", json=flower).json(), iris.data.tolist()))

print(iris.data[0], answers[0])
assert [answer["species"] for answer in answers] == list(iris.target_names[iris.target])
