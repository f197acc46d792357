"""AWS SDK for pandas: a Modin frame as Parquet on a mock of S3."""
# requires: awswrangler[ray,modin]==3.19.0 moto[server]

import functools
import importlib
import os

import awswrangler as wr
import boto3
import modin.pandas as pd
from moto.server import ThreadedMotoServer
from pyarrow.fs import S3FileSystem

server = ThreadedMotoServer("127.0.0.1", port=0, verbose=False)
server.start()
endpoint = "http://{}:{}".format(*server.get_host_and_port())
os.environ.update(
    AWS_ENDPOINT_URL=endpoint, AWS_ACCESS_KEY_ID="test", AWS_SECRET_ACCESS_KEY="test", AWS_DEFAULT_REGION="us-east-1"
)
wr.config.s3_endpoint_url = endpoint
boto3.client("s3").create_bucket(Bucket="bucket")

assert wr.engine.get().value == "ray"
wr.engine.initialize()
# The reader has no option for a file system, and pyarrow's default would ask AWS for the region of the bucket.
reader = importlib.import_module("awswrangler.distributed.ray.modin.s3._read_parquet")
mock = S3FileSystem(endpoint_override=endpoint, region="us-east-1", access_key="test", secret_key="test")
reader.ParquetDatasource = functools.partial(reader.ParquetDatasource, filesystem=mock)
wr.s3.to_parquet(pd.DataFrame({"value": range(100)}), "s3://bucket/values/", dataset=True)
assert sorted(wr.s3.read_parquet("s3://bucket/values/", dataset=True)["value"]) == list(range(100))
server.stop()
print("OK")
