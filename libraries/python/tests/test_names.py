"""The public names."""

from __future__ import annotations

from pathlib import Path

from strongbox_messages import (
    DecryptionError,
    KeyUnavailableError,
    SettingsError,
    StoppedError,
    StrongboxError,
)


def test_one_base_class_catches_all_but_the_error_that_must_end_the_process() -> None:
    for kind in (KeyUnavailableError, DecryptionError, SettingsError):
        assert issubclass(kind, StrongboxError)
    assert issubclass(SettingsError, ValueError)
    assert not issubclass(StoppedError, Exception)


def test_sources_cite_no_file_of_the_repository() -> None:
    libraries = Path(__file__).parents[2]
    sources = [*libraries.glob("python/src/**/*.py"), *libraries.glob("java/*/src/main/**/*.java")]
    assert sources and [path.name for path in sources if "docs/" in path.read_text()] == []
