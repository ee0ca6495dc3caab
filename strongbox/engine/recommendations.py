"""Lets a setting's field declare the value that production needs, for ``strongbox readiness``."""

from __future__ import annotations

import ipaddress
import re
import shutil
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any
from urllib.parse import urlsplit

# RFC 2606, except .test, which private networks do resolve.
_EXAMPLE_NAME = re.compile(r"(.*\.)?(example|invalid|example\.(com|net|org))\.?", re.IGNORECASE)
_NO_OPERATIONS = ("echo", "printf", "true", "false")


@dataclass(frozen=True, eq=False, kw_only=True)
class Recommended:
    """In a field's ``Annotated`` type: what to set for production, where the default differs.

    :param rank: its position in the list, from 1 for the most important to 99. Known gaps of high,
        medium and low severity have 10, 50 and 80.
    :param why: one sentence.
    :param value: a value to paste.
    :param page: the page of the manual with the details.
    :param judge: takes a value that is set, and returns what is wrong with it, or "". Default: it
        must equal *value*.
    :param applies: takes a host's settings of that role.
    :param note: what the operator must adapt or provide.
    :param then: the commands that apply it.
    """

    rank: int
    title: str
    why: str
    value: object
    page: str
    judge: Callable[[Any], str] | None = None
    applies: Callable[[Any], object] = lambda settings: True
    note: str = ""
    then: Sequence[str] = ()

    def find_problem(self, value: object) -> str:
        """Return why a value falls short, as a predicate such as ``is not set``; or ""."""
        if not value:
            return "is not set"
        if self.judge:
            return self.judge(value)
        return "" if value == self.value else f"is {value!r}"


def judge_days(least: int = 1, most: int = 36_500) -> Callable[[int], str]:
    """Return a `Recommended.judge` for a number of days."""

    def judge(days: int) -> str:
        if days < least:
            return f"is {days}, which is less than {least} days"
        return f"is {days}, which is more than {most} days" if days > most else ""

    return judge


def judge_server(address: str) -> str:
    """Return why a host name or URL cannot be that of a real server, or ""."""
    name = (urlsplit(address).hostname or "") if "://" in address else address
    return f"names {name}, which is only an example" if _EXAMPLE_NAME.fullmatch(name) else ""


def judge_remote_server(url: str) -> str:
    """Like `judge_server`, for a server that must not be the host itself."""
    name = urlsplit(url).hostname or ""
    try:
        address = ipaddress.ip_address(name)
        is_local = address.is_loopback or address.is_unspecified
    except ValueError:
        is_local = "localhost" in name.split(".")
    return f"names {name}, which is the host itself" if is_local else judge_server(url)


def is_no_operation(words: Sequence[str]) -> bool:
    return words[0].rpartition("/")[2] in _NO_OPERATIONS


def judge_command(words: Sequence[str]) -> str:
    """Return why a command on the operator's machine cannot do its job, or ""."""
    if is_no_operation(words):
        return f"runs {words[0]}, which looks nothing up"
    return "" if shutil.which(words[0]) else f"runs {words[0]}, which this machine does not have"
