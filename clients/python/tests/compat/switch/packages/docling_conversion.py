"""docling-jobkit: its Ray orchestrator converts HTML to Markdown with Serve, a detached actor and Redis."""
# requires: docling-jobkit[ray]==3.9.1
# conda: redis-server

import asyncio
import io
import subprocess

import ray
from docling.datamodel.base_models import DocumentStream
from docling.datamodel.service.options import ConvertDocumentsOptions
from docling.datamodel.service.targets import InBodyTarget
from docling_jobkit.convert.manager import DoclingConverterManager, DoclingConverterManagerConfig
from docling_jobkit.orchestrators.ray.config import RayOrchestratorConfig
from docling_jobkit.orchestrators.ray.orchestrator import RayOrchestrator

# The standard pipeline for PDF would download models. This one needs none, and HTML never calls its URL.
OPTIONS = ConvertDocumentsOptions(
    to_formats=["md"],
    pipeline="vlm",
    vlm_pipeline_model_api={"url": "http://127.0.0.1:8000/unused", "response_format": "markdown"},
)


async def convert(html):
    config = RayOrchestratorConfig(redis_url="redis://127.0.0.1:16379/", max_actors=1, dispatcher_interval=1)
    converters = DoclingConverterManager(DoclingConverterManagerConfig(enable_remote_services=True))
    orchestrator = RayOrchestrator(config, converters)
    supervisor = asyncio.create_task(orchestrator.process_queue())
    while orchestrator.dispatcher is None:
        await asyncio.sleep(0.5)
    task = await orchestrator.enqueue(
        [DocumentStream(name="page.html", stream=io.BytesIO(html))],
        targets=[InBodyTarget()],
        convert_options=OPTIONS,
    )
    while not (await orchestrator.task_status(task.task_id)).is_completed():
        await asyncio.sleep(0.5)
    result = await orchestrator.task_result(task.task_id)
    supervisor.cancel()
    await orchestrator.shutdown()
    return result.result.document.md_content


redis = subprocess.Popen(["redis-server", "--bind", "127.0.0.1", "--port", "16379", "--save", ""])
ray.init(num_cpus=2, namespace="docling")
markdown = asyncio.run(convert(b"<html><body><h1>Rays</h1><p>They swim.</p></body></html>"))
assert markdown.split("\n\n") == ["# Rays", "They swim."], markdown
redis.terminate()
redis.wait()  # Otherwise Redis may print into the middle of the next line.
print("OK")
