"""Makes NVML report two GPUs, because cosmos-xenna counts the devices of each node itself."""

import socket
import uuid

import pynvml

pynvml.nvmlInit = pynvml.nvmlShutdown = lambda: None
pynvml.nvmlDeviceGetCount = lambda: 2
pynvml.nvmlDeviceGetHandleByIndex = lambda index: index
pynvml.nvmlDeviceGetName = lambda index: "stand-in"
pynvml.nvmlDeviceGetUUID = lambda index: f"GPU-{uuid.uuid5(uuid.NAMESPACE_OID, f'{socket.gethostname()}:{index}')}"
