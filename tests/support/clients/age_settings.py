"""The message library's settings for an application that writes and reads one topic."""

from __future__ import annotations

from strongbox_messages import signing_key
from strongbox_messages.custody import age


def make_age_settings(folder, topic):
    """Create an age identity and a signing key in *folder*, and return settings that use them."""
    return {
        "strongbox.domain": "production",
        f"strongbox.keys.{topic}": "age:orders",
        "strongbox.age.recipients.orders": age.create_identity(folder / "reader.age"),
        "strongbox.age.identity.file": str(folder / "reader.age"),
        "strongbox.writer": "payments",
        "strongbox.writer.key.file": str(folder / "writer.pem"),
        f"strongbox.writers.{topic}": f"payments:{signing_key.create(folder / 'writer.pem')}",
    }
