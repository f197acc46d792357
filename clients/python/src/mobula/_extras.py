"""The packages of the extras, for the errors that say how to install them.

An error names these packages and never the extra, because pip would look for the extra in the unrelated project that
has Mobula's name on PyPI.
"""

from __future__ import annotations

PACKAGES = {
    "data": "numpy pandas pillow pyarrow tqdm",
    "delta": "deltalake numpy pandas pyarrow",
    "iceberg": "numpy pandas pyarrow pyiceberg[pyiceberg-core]",
    "kafka": "confluent-kafka numpy pandas pyarrow",
    "lance": "numpy pandas pyarrow pylance",
    "otel": (
        "opentelemetry-api opentelemetry-exporter-otlp-proto-grpc opentelemetry-exporter-otlp-proto-http "
        "opentelemetry-sdk requests"
    ),
    "rl": "gymnasium numpy threadpoolctl",
    "webdataset": "msgpack numpy pandas pillow pyarrow webdataset",
}
