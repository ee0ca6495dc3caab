"""A reader of an encrypted topic is offboarded as libraries/python/README.md says."""

import json

from strongbox_messages import Encryptor
from strongbox_messages.custody import age

from tests.support.verification.verify_runs import answers, verify

TOPIC, WRITER, READER, LEAVER = "cards", "till", "accounts", "analyst"


class Offboarding:
    """Its recipients are a plain list, which says least about whose they are."""

    def __init__(self, cluster, folder):
        self.cluster, self.folder = cluster, folder
        self.recipients = {it: age.create_identity(folder / it) for it in (READER, LEAVER)}

    def declare(self, readers, recipients):
        topic = {"keys": ["age:cards"], "writers": [WRITER], "readers": readers}
        self.cluster.declare(
            messages_topics={TOPIC: topic},
            messages_age_recipients={"cards": [self.recipients[it] for it in recipients]},
        )

    def update_writer(self):
        settings = self.cluster.strongbox("messages", "settings", WRITER)
        (self.cluster.lab.clients / WRITER / "messages.properties").write_text(settings)

    def start_writer(self):
        """Return an instance of the writer, which keeps its present settings."""
        return Encryptor(self.cluster.lab.clients / WRITER / "messages.properties")

    def send(self, count, writer=None):
        bundle, record = self.cluster.lab.clients / WRITER, self.folder / "record"
        record.write_bytes((writer or self.start_writer()).encrypt(b"4111", TOPIC))
        kcat = ("timeout", "600", "kcat", "-F", str(bundle / "librdkafka.properties"))
        sent = self.cluster.within(*kcat, "-P", "-t", TOPIC, "-p", "0", *[str(record)] * count)
        assert sent.returncode == 0, sent.stderr

    def delete_records(self, before):
        offsets = {"version": 1, "partitions": [{"topic": TOPIC, "partition": 0, "offset": before}]}
        file = "/srv/strongbox/kafka/tmp/delete.json"
        self.cluster.ssh(
            "kafka1",
            f"set -e; echo '{json.dumps(offsets)}' | sudo -u kafka tee {file}; "
            f"kafka-cli delete-records --offset-json-file {file}; rm {file}",
        )

    def verify(self, *options):
        """Return the findings about messages by check, and who has access by topic."""
        report, _ = verify(self.cluster, *options)
        failed = answers(report, "finding") | answers(report, "could not tell")
        findings = {it: lines for (it, _), lines in failed.items() if it.startswith("messages.")}
        rows = report["inventory"]["data"]
        return findings, {topic: row["access"] for row in rows for topic in row["topics"]}
