"""A cluster folder's knowledge of the readers of the topic orders, for several test files."""

from functools import cache

from pyrage import x25519

from strongbox.roles.messages import recipient_history
from strongbox.roles.messages.recipients_without_reader import KnownReaders
from strongbox.roles.messages.settings import MessagesSettings


@cache
def recipient(name):
    """Return the same recipient for the same name."""
    return str(x25519.Identity.generate().to_public())


class Readers:
    def __init__(self, anchor):
        self.anchor, self.revoked, self.others = anchor, set(), set()

    def declare(self, readers, recipients, key="orders", others=None, **more):
        """Declare the topic. Return the key of its new records, as a survey names it.

        :param readers: names, separated by spaces.
        :param recipients: likewise, or a dictionary of them by holder.
        :param others: the readers of further topics with that key, by topic.
        """
        if isinstance(recipients, str):
            listed = [*map(recipient, recipients.split())]
        else:
            listed = {holder: recipient(name) for holder, name in recipients.items()}
        topic = {"keys": [f"age:{key}"], "writers": ["shop"]}
        topics = {"orders": topic | {"readers": readers.split(), **more}}
        topics |= {name: topic | {"readers": it.split()} for name, it in (others or {}).items()}
        self.settings = MessagesSettings.load(
            {
                "messages_topics": topics,
                "messages_age_recipients": {key: listed},
                "messages_age_identity_file": "/etc/reader.age",
                "messages_vault_address": "https://vault.test",
                "messages_vault_token_file": "/etc/token",
            }
        )
        version = recipient_history.compute_age_key_version(self.settings.age_recipients[key])
        return f"age:{key},{version}"

    def issue(self, *arguments, **options):
        """Declare the topic, and hand its settings to an application."""
        key = self.declare(*arguments, **options)
        recipient_history.record_audiences(self.anchor, self.settings)
        return key

    @property
    def known(self):
        history = recipient_history.load_history(self.anchor)
        return KnownReaders(self.settings, history, self.revoked, self.others, "age.list")
