"""Process file descriptors, from libc, as portable builds of Python lack them."""

from __future__ import annotations

import ctypes
import os


def open_process(pid: int) -> int:
    """Return a descriptor that keeps naming this process when its PID is reused."""
    return _call("pidfd_open", pid, 0)


def send_signal(handle: int, number: int) -> None:
    _call("pidfd_send_signal", handle, number, None, 0)


def _call(function: str, *arguments: int | None) -> int:
    result: int = ctypes.CDLL(None, use_errno=True)[function](*arguments)
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result
