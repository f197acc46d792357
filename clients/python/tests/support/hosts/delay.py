"""Usage: delay.py NAME NAME SECONDS.

Creates two tap devices, and passes frames between them after a delay, until its input closes.

The kernel's netem would do the same, but many small kernels are built without it.
"""

from __future__ import annotations

import collections
import contextlib
import fcntl
import os
import select
import struct
import sys
import time

_TUNSETIFF = 0x400454CA
_IFF_TAP = 0x0002
_IFF_NO_PI = 0x1000
_IFF_VNET_HDR = 0x4000
_TUNSETOFFLOAD = 0x400454D0
_CHECKSUMS_AND_SEGMENTATION = 0x03
"""With these offloads, a frame can have up to 64 KiB of TCP. Frames of 1,500 bytes would keep the CPUs busy."""
_FRAMES_MAX = 50_000
"""The queue drops its oldest frame beyond this length."""


def _tap(name: str) -> int:
    descriptor = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(descriptor, _TUNSETIFF, struct.pack("16sH22x", name.encode(), _IFF_TAP | _IFF_NO_PI | _IFF_VNET_HDR))
    fcntl.ioctl(descriptor, _TUNSETOFFLOAD, _CHECKSUMS_AND_SEGMENTATION)
    return descriptor


def main() -> None:
    near = _tap(sys.argv[1])
    far = _tap(sys.argv[2])
    seconds = float(sys.argv[3])
    opposite = {near: far, far: near}
    queue: collections.deque[tuple[float, int, bytes]] = collections.deque(maxlen=_FRAMES_MAX)
    print(os.getpid(), flush=True)
    while True:
        ready, _, _ = select.select([0, near, far], [], [], max(0, queue[0][0] - time.monotonic()) if queue else None)
        if 0 in ready:
            return
        now = time.monotonic()
        queue.extend((now + seconds, opposite[source], os.read(source, 1 << 17)) for source in ready)
        while queue and queue[0][0] <= now:
            _, destination, frame = queue.popleft()
            with contextlib.suppress(OSError):  # The device is not up yet.
                os.write(destination, frame)


if __name__ == "__main__":
    main()
