"""LlamaIndex: a pipeline splits and embeds documents. NLTK refuses data files that uv has hard-linked."""
# requires: llama-index-ingestion-ray==0.3.0 --link-mode=copy

import ray
from llama_index.core import Document, MockEmbedding
from llama_index.core.node_parser import SentenceSplitter
from llama_index.ingestion.ray import RayIngestionPipeline, RayTransformComponent

documents = [Document(text=" ".join(f"Ray {n} swims to reef {m}." for m in range(12))) for n in range(6)]
ray.init(num_cpus=4)
pipeline = RayIngestionPipeline(
    transformations=[
        RayTransformComponent(SentenceSplitter, chunk_size=40, chunk_overlap=0),
        RayTransformComponent(MockEmbedding, map_batches_kwargs={"batch_size": 5}, embed_dim=8),
    ]
)
nodes = pipeline.run(documents=documents)
expected = SentenceSplitter(chunk_size=40, chunk_overlap=0)(documents)
assert len(expected) > len(documents)
assert sorted(node.text for node in nodes) == sorted(node.text for node in expected)
assert all(len(node.embedding) == 8 for node in nodes)
print("OK")
