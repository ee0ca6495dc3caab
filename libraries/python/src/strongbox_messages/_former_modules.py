"""Keeps the former names of internal modules, and of their contents, importable."""

from __future__ import annotations

import sys
from importlib import import_module

from strongbox_messages.custody.protocol import KeyProviderError

_PACKAGE = "strongbox_messages"
# Former module -> its module now, and former name -> name now.
_RENAMED = {
    "guarded": ("_inner_serde", {}),
    "head": (
        "_session_header",
        {"Head": "SessionHeader", "Parsed": "ParsedHeader", "cut_short": "truncated_error"},
    ),
    "inlet": (
        "_topic_decryptor",
        {
            "Inlet": "TopicDecryptor",
            "OPENED": "MAX_SESSIONS",
            "REFUSED": "MAX_REFUSALS",
            "KEEP": "SESSION_TTL",
            "KEEP_REFUSED": "REFUSAL_TTL",
        },
    ),
    "outlet": (
        "_topic_encryptor",
        {
            "Outlet": "TopicEncryptor",
            "RECORDS": "MAX_RECORDS",
            "LIFE": "LIFETIME",
            "LONGEST": "MAX_LIFETIME",
            "ASK": "REQUEST_INTERVAL",
            "ASK_AGAIN": "RETRY_INTERVAL",
            "REMEMBER": "FAILURE_TTL",
        },
    ),
}


def register() -> None:
    for former_module, (module_name, names) in _RENAMED.items():
        module = import_module(f"{_PACKAGE}.{module_name}")
        for former_name, name in names.items():
            setattr(module, former_name, getattr(module, name))
        sys.modules[f"{_PACKAGE}.{former_module}"] = module
        setattr(sys.modules[_PACKAGE], former_module, module)
    for kind in (KeyProviderError, *KeyProviderError.__subclasses__()):
        kind.reader_waits = kind.reader_grace  # type: ignore[attr-defined]
        kind.writer_goes_on = kind.writer_grace  # type: ignore[attr-defined]
