"""``python -m strongbox_messages``: creates keys, and lists those that a topic needs."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Sequence
from pathlib import Path

from strongbox_messages import settings, signing_key
from strongbox_messages.errors import SettingsError
from strongbox_messages.session_header import TEXTS


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(
        prog="python -m strongbox_messages",
        description="Create keys for message encryption, or list the keys that a topic needs.",
    )
    commands = parser.add_subparsers(required=True)

    writer = commands.add_parser("writer", help="create a producer's signing key")
    writer.add_argument("name", help="the producer's name in strongbox.writers.TOPIC")
    writer.add_argument("file", type=Path, help="new file for the private key")
    writer.set_defaults(run=_writer)

    reader = commands.add_parser("reader", help="create a consumer's age identity")
    reader.add_argument("file", type=Path, help="new file for the identity")
    reader.set_defaults(run=_reader)

    keys = commands.add_parser("keys", help="list the keys that the records of a topic need")
    keys.add_argument("topic")
    keys.add_argument("--client", type=Path, required=True, help="a librdkafka properties file")
    keys.set_defaults(run=_keys)

    parsed = parser.parse_args(arguments)
    try:
        parsed.run(parsed)
    except SettingsError as error:
        print(error, file=sys.stderr)
        return 1
    except OSError as error:
        print(
            f"{error.filename}: {error.strerror}: name a new file in a writable folder",
            file=sys.stderr,
        )
        return 1
    except ModuleNotFoundError as error:
        print(f"this command needs {error.name}: pip install {error.name}", file=sys.stderr)
        return 1
    return 0


def _writer(arguments: argparse.Namespace) -> None:
    if not TEXTS["writer"].fullmatch(arguments.name.encode()):
        raise SettingsError(
            f"{arguments.name!r} is not a valid writer name: use 1 to 64 letters, digits, '.', "
            "'_' or '-'"
        )
    print(f"{arguments.name}:{signing_key.create(arguments.file)}")


def _reader(arguments: argparse.Namespace) -> None:
    from strongbox_messages.custody import age

    print(age.create_identity(arguments.file))


def _keys(arguments: argparse.Namespace) -> None:
    from strongbox_messages import topic_scan

    result = topic_scan.scan(arguments.topic, settings.load_properties(arguments.client))
    for _, line in topic_scan.lines(result):
        print(line)


if __name__ == "__main__":
    sys.exit(main())
