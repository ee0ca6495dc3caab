"""Silences the AWS libraries' logging, which at DEBUG level would include plaintext keys."""

from __future__ import annotations

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from threading import RLock

_LIBRARIES = ("boto3", "botocore", "urllib3", "s3transfer")
_OFF = logging.CRITICAL + 1

_lock = RLock()
_depth = 0
_saved: dict[logging.Logger, int] = {}


@contextmanager
def mute_aws_logging() -> Iterator[None]:
    """Disable all loggers of the AWS libraries inside the block, whatever their levels are.

    Safe for threads and greenlets: the levels are restored when the last one leaves the block.
    """
    global _depth
    with _lock:
        _depth += 1
        # Include child loggers: one with its own level ignores its parent's.
        for name in (*_LIBRARIES, *logging.root.manager.loggerDict):
            if name.partition(".")[0] in _LIBRARIES:
                logger = logging.getLogger(name)
                _saved.setdefault(logger, logger.level)
                logger.setLevel(_OFF)
    try:
        yield
    finally:
        with _lock:
            _depth -= 1
            if not _depth:
                for logger, level in _saved.items():
                    logger.setLevel(level)
                _saved.clear()
