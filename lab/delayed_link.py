"""Two TAP devices that pass frames to each other after a delay. Not every kernel has netem."""

from __future__ import annotations

import fcntl
import os
import select
import struct
import time
from collections import deque
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from threading import Event, Thread

_TUNSETIFF, _IFF_TAP, _IFF_NO_PI = 0x400454CA, 0x0002, 0x1000
_MAX_FRAME, _IDLE_S = 1 << 16, 0.2


@contextmanager
def delayed_link(first: str, second: str, seconds: float) -> Iterator[None]:
    """Create the devices with these names in this thread's network namespace, for the block."""
    with ExitStack() as undo:
        ends = []
        for name in (first, second):
            ends.append(os.open("/dev/net/tun", os.O_RDWR))
            undo.callback(os.close, ends[-1])
            request = struct.pack("16sH22x", name.encode(), _IFF_TAP | _IFF_NO_PI)
            fcntl.ioctl(ends[-1], _TUNSETIFF, request)
        stop = Event()
        relay = Thread(target=_relay_frames, args=(*ends, seconds, stop))
        relay.start()
        undo.callback(relay.join)
        undo.callback(stop.set)
        yield


def _relay_frames(first: int, second: int, seconds: float, stop: Event) -> None:
    queue: deque[tuple[float, int, bytes]] = deque()
    while not stop.is_set():
        wait_s = max(0, queue[0][0] - time.monotonic()) if queue else _IDLE_S
        for source in select.select([first, second], [], [], wait_s)[0]:
            target = second if source == first else first
            queue.append((time.monotonic() + seconds, target, os.read(source, _MAX_FRAME)))
        while queue and queue[0][0] <= time.monotonic():
            _, target, frame = queue.popleft()
            with suppress(OSError):  # the device is down
                os.write(target, frame)
