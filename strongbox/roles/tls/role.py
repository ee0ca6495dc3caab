"""The tls role's probes and checks for a host: certificates, CA keys, file permissions
and clock.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from strongbox.compliance.checks import Check, Judgement, Observed, RoleClaim, counted
from strongbox.engine.fact_cache import Question, recall
from strongbox.engine.host_role import Part
from strongbox.engine.operations import known, once
from strongbox.engine.plan import Kind
from strongbox.engine.session import options
from strongbox.operator_io.errors import OperatorError
from strongbox.roles.tls import trust_anchors
from strongbox.roles.tls.ca_key_check import CA_KEYS, check_ca_keys
from strongbox.roles.tls.certificates import HostCertificates
from strongbox.roles.tls.facts import CLOCK, stores_question
from strongbox.roles.tls.operations import MODE
from strongbox.roles.tls.pki import authority
from strongbox.roles.tls.store_state import now, reading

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
_IN_STEP_S = 5  # close enough to order events on different hosts


def authentication_failures(certificates: HostCertificates, seen: trust_anchors.Seen) -> list[str]:
    """Return a finding for everything in the CA directory that the host's trusted CAs do not
    authenticate.
    """
    authorities = authority.load(certificates.settings.authority_dir, certificates.cluster)
    try:
        manifests = trust_anchors.manifests(certificates, seen, authorities, now())
        unproven = [
            item for ca_manifest, trusted in manifests for item in ca_manifest.unproven(trusted)
        ]
        unsigned = [
            it
            for ca_manifest, _ in manifests
            if not ca_manifest.signed
            for it in ca_manifest.foreign_keys.values()
        ]
    except OperatorError as error:
        return [str(error)]
    keys = {item.key_path for item in authorities.all()}
    stray = sorted(set(authorities.folder.glob("*.key.age")) - keys)
    stray += sorted(set(authorities.folder.glob("*.key.json")) - keys)
    return [
        # Anyone who knows the passphrase could plant such a key, and later authenticate a new CA
        # with it.
        *(f"{path} has no certificate: unless a rotation was killed, remove it" for path in stray),
        *(f"no CA that the host trusts has signed {item.path}" for item in unproven),
        *(f"{item} is not signed: run deploys/site.py with the CA passphrase" for item in unsigned),
    ]


class Certificates(Part):
    """The host role that checks keystores, CA keys, key file permissions and the clock."""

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
        plan = reading(self.here.certificates)
        unused = [f"{base}: no declared service uses it" for base in plan.seen.unused]
        due = [
            f"{base}: {decision}"
            for base, decision in plan.decisions.items()
            if not decision.nothing_to_do
        ]
        return authentication_failures(self.here.certificates, plan.seen.stores) + due + unused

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
        expected = (Kind.FILE, "root", self.here.certificates.owner, MODE)
        return [
            f"{path} is a {file.kind.value} of {file.owner}:{file.group} with mode {file.mode}"
            for path, file in reading(self.here.certificates).seen.files.items()
            if (file.kind, file.owner, file.group, file.mode) != expected
        ]
