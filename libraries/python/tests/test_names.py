"""The public names, and the former ones that applications still use."""

from __future__ import annotations

import pickle
from dataclasses import replace
from importlib import import_module
from pathlib import Path

import pytest
from conftest import Properties

import strongbox_messages
from strongbox_messages import NoKey, Reader, Refused, SettingsError, Stopped, Writer

FORMER = {
    "": "NoKey Reader Refused SettingsError Stopped Writer load",
    ".custody.protocol": "Away Closed Custodian DataKey Denied Disabled NotServed",
    ".errors": "NoKey Refused Stopped",
    ".guarded": "deserialize serialize",
    ".head": "COMMITMENT Head MAGIC NONCE Parsed SALT SIGNATURE TAG TEXTS cut_short parse split",
    ".inlet": "Inlet KEEP KEEP_REFUSED OPENED REFUSED",
    ".outlet": "ASK ASK_AGAIN LIFE LONGEST Outlet RECORDS REMEMBER",
    ".reader": "Reader",
    ".settings": "load",
    ".value": "Value",
    ".writer": "Writer",
}


@pytest.mark.parametrize("module", FORMER)
def test_former_names_can_be_imported(module: str) -> None:
    imported = import_module(f"strongbox_messages{module}")
    assert [name for name in FORMER[module].split() if not hasattr(imported, name)] == []


def test_former_classes_attributes_and_keywords_work(properties: Properties) -> None:
    from strongbox_messages.head import Parsed, parse, split

    from strongbox_messages.custody.age import Age
    from strongbox_messages.custody.protocol import Disabled

    reader = Reader(properties=properties)
    value = Writer(properties=properties).encrypt(value=b"order", topic="orders")
    with pytest.raises(Refused) as raised:
        reader.decrypt(value=value[:-1], topic="orders", partition=1, offset=2)
    assert pickle.loads(pickle.dumps(raised.value)).reason == "content"
    assert reader.clear_taken == {"orders": 0}
    parsed = parse(split(value))
    copy = Parsed(head=parsed.head, bound=b"", commitment=parsed.commitment, signature=b"")
    assert copy == replace(parsed, bound=b"", signature=b"")
    assert Age({}, Path(properties["strongbox.age.identity.file"])).unwrap(head=parsed.head)
    assert (Disabled.reader_waits, Disabled.writer_goes_on) == (180, 0)


def test_one_base_class_catches_all_but_the_error_that_must_end_the_process() -> None:
    for kind in (NoKey, Refused, SettingsError):
        assert issubclass(kind, strongbox_messages.StrongboxError)
    assert issubclass(SettingsError, ValueError)
    assert not issubclass(Stopped, Exception)


def test_sources_cite_no_file_of_the_repository() -> None:
    libraries = Path(__file__).parents[2]
    sources = [*libraries.glob("python/src/**/*.py"), *libraries.glob("java/*/src/main/**/*.java")]
    assert sources and [path.name for path in sources if "docs/" in path.read_text()] == []
