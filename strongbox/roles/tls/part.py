"""What key stores add to a host."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from strongbox.roles.common.claims import Check, Judgement, Observed, RoleClaim, counted
from strongbox.roles.common.errors import OperatorError
from strongbox.roles.common.operations import known, once
from strongbox.roles.common.part import Part
from strongbox.roles.common.plan import Kind
from strongbox.roles.common.readings import Question, recall
from strongbox.roles.common.session import options
from strongbox.roles.tls import anchors, authority
from strongbox.roles.tls.certificates import HostCertificates
from strongbox.roles.tls.facts import CLOCK, stores_question
from strongbox.roles.tls.key_check import CA_KEYS, check_ca_keys
from strongbox.roles.tls.operations import MODE
from strongbox.roles.tls.reading import now, reading

CERTIFICATES = Check(
    "stores.certificates",
    "Every keystore holds its key and a current certificate, and the CA certificates are authentic",
    ("PCI 4.2.1", "SC-12", "SC-17"),
)
KEY_FILES = Check(
    "stores.files",
    "TLS key files belong to root, and only the service's group can read them",
    ("PCI 7.2.5", "AC-3", "AC-6", "SC-12"),
)
CLOCKS = Check(
    "host.clock",
    "The host's clock is within 5 seconds, plus the query's round trip, of the verifying machine's",
    ("PCI 10.6.1", "SC-45"),
)
_IN_STEP_S = 5  # so much tells two events on different hosts apart


def authentication_failures(certificates: HostCertificates, seen: anchors.Seen) -> list[str]:
    """Describe what in the CA directory the host's own CAs do not vouch for."""
    authorities = authority.load(certificates.settings.authority_dir, certificates.cluster)
    try:
        found = anchors.manifests(certificates, seen, authorities, now())
        unproven = [item for own, trusted in found for item in own.unproven(trusted)]
        unsigned = [it for own, _ in found if not own.signed for it in own.foreign_keys.values()]
    except OperatorError as error:
        return [str(error)]
    keys = {item.key_path for item in authorities.all()}
    stray = sorted(set(authorities.folder.glob("*.key.age")) - keys)
    stray += sorted(set(authorities.folder.glob("*.key.json")) - keys)
    return [
        # Whoever knows the passphrase could leave one, and later use it as proof of a new CA.
        *(f"{path} has no certificate: unless a rotation was killed, remove it" for path in stray),
        *(f"no CA that the host trusts has signed {item.path}" for item in unproven),
        *(f"{item} is not signed: run deploys/site.py with the CA passphrase" for item in unsigned),
    ]


class Certificates(Part):
    checks = (CERTIFICATES, CA_KEYS, KEY_FILES, CLOCKS)

    @property
    def questions(self) -> Iterable[Question[Any]]:
        return stores_question(self.here.certificates), CLOCK

    @property
    def claims(self) -> Iterable[RoleClaim]:
        return (
            RoleClaim(CERTIFICATES, self._certificates, self._stores_seen),
            RoleClaim(CA_KEYS, self._ca_keys),
            RoleClaim(KEY_FILES, self._files, self._files_seen),
            RoleClaim(CLOCKS, self._clock, f"it differs by less than {_IN_STEP_S} seconds"),
        )

    def _certificates(self) -> list[str]:
        found = reading(self.here.certificates)
        unused = [f"{base}: no declared service uses it" for base in found.seen.unused]
        due = [
            f"{base}: {item}" for base, item in found.decisions.items() if not item.nothing_to_do
        ]
        return authentication_failures(self.here.certificates, found.seen.stores) + due + unused

    def _ca_keys(self) -> Judgement:
        own = self.here.certificates
        return once("CA keys", lambda: check_ca_keys(own.settings, own.cluster, options().dry))

    def _stores_seen(self) -> Observed:
        count = len(reading(self.here.certificates).decisions)
        return Observed(count, counted(count, "keystore"))

    def _files_seen(self) -> Observed:
        count = len(reading(self.here.certificates).seen.files)
        return Observed(count, f"owner and mode of {counted(count, 'file')} of keystores")

    def _clock(self) -> list[str]:
        ahead = known(recall(CLOCK, self.here.name), f"the clock of {self.here.name}")
        if abs(ahead) < _IN_STEP_S:
            return []
        return [f"its clock is {abs(ahead):.0f} seconds {'ahead' if ahead > 0 else 'behind'}"]

    def _files(self) -> list[str]:
        right = (Kind.FILE, "root", self.here.certificates.owner, MODE)
        return [
            f"{path} is a {item.kind.value} of {item.owner}:{item.group} with mode {item.mode}"
            for path, item in reading(self.here.certificates).seen.files.items()
            if (item.kind, item.owner, item.group, item.mode) != right
        ]
