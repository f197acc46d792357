"""ray-haystack: a pipeline with two branches returns a prompt, and reports its events."""
# requires: ray-haystack==0.1.0 haystack-ai==2.6.1

import ray
from haystack import Document, component
from haystack.components.builders import PromptBuilder
from haystack.components.joiners import DocumentJoiner
from ray_haystack import RayPipeline


@component
class Words:
    @component.output_types(documents=list[Document])
    def run(self, text: str):
        return {"documents": [Document(content=word) for word in text.split()]}


pipeline = RayPipeline()
pipeline.add_component("fish", Words())
pipeline.add_component("birds", Words())
pipeline.add_component("joiner", DocumentJoiner(sort_by_score=False))
pipeline.add_component("prompt", PromptBuilder("{% for document in documents %}{{ document.content }} {% endfor %}"))
pipeline.connect("fish", "joiner")
pipeline.connect("birds", "joiner")
pipeline.connect("joiner", "prompt")

ray.init()
inputs = {"fish": {"text": "ray shark"}, "birds": {"text": "tern"}}
assert sorted(pipeline.run(inputs)["prompt"]["prompt"].split()) == ["ray", "shark", "tern"]

running = pipeline.run_nowait(inputs)
ended = [event.data["name"] for event in running.pipeline_events_sync() if event.type == "ray.haystack.component-end"]
assert sorted(ended) == ["birds", "fish", "joiner", "prompt"]
assert sorted(ray.get(running.pipeline_output_ref)["prompt"]["prompt"].split()) == ["ray", "shark", "tern"]
print("OK")
