"""Samples recent Kafka records on a broker, for the message encryption check."""

from __future__ import annotations

import base64

from pyinfra.api.command import StringCommand
from typing_extensions import override

from strongbox.engine.facts import END, SentinelFact, quote_shell_words

NULL = "strongbox-null"
# Kafka's tools unpack libraries, so they get a tmpfs: verification must not change a host. Reading
# starts two offsets before the end, as the last may be a transaction marker instead of a message.
# The formatter is configured by a file: 4.4 warns on standard output about the options for that,
# and 3.9 lacks the newer ones. get-offsets fails if there is no topic at all.
_SAMPLE_SCRIPT = f"""
mount -t tmpfs -o mode=1777 tmpfs "$3" || exit 0
(umask 022; printf '%s\\n' line.separator= null.literal={NULL} >"$3/printed") || exit 0
if first=$(kafka-cli get-offsets --time earliest 2>"$3/said") && last=$(kafka-cli get-offsets) ||
  grep -q 'not match any topic-partitions' "$3/said"; then
printf '%s\\n' "$first" "$last" | grep -E "^($1):" | awk -F: '
  {{ partition = $1 " " $2 }}
  !(partition in first) {{ first[partition] = $3; next }}
  $3 > first[partition] {{
    at = $3 - 2; print partition, (at > first[partition] ? at : first[partition])
  }}
' | shuf -n "$2" | while read -r topic partition offset; do
  printf '%s ' "$topic"
  kafka-cli console-consumer --topic "$topic" --partition "$partition" --offset "$offset" \\
    --max-messages 1 --timeout-ms 60000 --formatter-config "$3/printed" \\
    </dev/null | head -c 1000 | base64 -w 0
  echo
done
echo; echo {END}; fi
"""


class NewestMessages(SentinelFact[list[tuple[str, bytes]]]):
    """Fact: the topic and first bytes of a recent message in each of some random partitions.

    + topics: a regular expression for the topic names
    + most: the maximum number of partitions to sample
    """

    @override
    def command(self, topics: str, most: int, folder: str) -> StringCommand:
        argv = quote_shell_words([_SAMPLE_SCRIPT, "sh", topics, str(most), folder])
        return StringCommand("unshare --mount sh -c", *argv)

    def read(self, lines: list[str]) -> list[tuple[str, bytes]] | None:
        pairs = [line.partition(" ") for line in lines if line]
        samples = [(topic, base64.b64decode(text)) for topic, _, text in pairs]
        return samples if all(value for _, value in samples) else None
