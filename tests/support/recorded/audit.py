"""Recorded replies about the audit log, for several test files."""

import zlib

from tests.support.hosts.call_replies import answer


def page(lines):
    return answer({"packed": zlib.compress(b"".join(lines)), "following": None, "unlogged": 0})


def found(lines=(), **more):
    return answer([b"".join(lines), {"lines": [], "left_out": 0} | more])
