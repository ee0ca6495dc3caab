"""The manual's tables of known gaps come from the catalogue. Running this module rewrites them."""

import re
from pathlib import Path

from strongbox.compliance.gap_types import GapKind
from strongbox.workflows.readiness.known_gaps import list_known_gaps

PAGE = Path(__file__).resolve().parents[3] / "docs/known-gaps.md"
HEADINGS = {
    GapKind.CLOSABLE: "## Gaps that a setting or step closes",
    GapKind.DEFECT: "## Open defects",
    GapKind.INHERENT: "## Limits of any such system",
}
#: A gap that these pages describe has only its title in the table.
FULL_DESCRIPTIONS = ("threat-model.md", "verify.md", "checks.md")
#: Gaps whose details are elsewhere, and which a section of the threat model states too.
IN_THREAT_MODEL = {
    "a-thief-with-a-disk-or-snapshot": "stolen-root-disk copied-virtual-tpm "
    "unlock-credential-on-disk",
    "a-thief-with-a-host-that-unlocks-at-boot": "tpm-serves-any-system",
    "someone-who-writes-to-a-luks-data-disk": "extra-keyslot",
    "someone-who-writes-to-the-reports": "unsigned-reports reports-can-be-removed",
    "someone-with-a-revoked-or-expired-client-certificate": "worker-misses-revocation",
    "a-compromised-node_exporter-or-audit-forwarder": "former-sidecar-keys",
    "root-on-one-host": "connect-beside-broker",
    "an-operator-with-an-outdated-clone": "outdated-clone",
}
#: Gaps whose row already says when they apply.
WITHOUT_CONDITION = """
    bastion-key-unchecked ca-key-permissions ca-rollback-without-git connector-errors-quote-data
    copied-virtual-tpm ebs-copies-not-seen ec2-tags-choose-volumes exit-code-without-a-run
    external-ca-poses-as-broker extra-keyslot former-ca-passphrase
    former-plaintext kmip-shared-key no-disk-integrity one-host-misleads-takeover
    pipeline-edit-skips-approval plugins-not-sandboxed readers-cache-keys readers-forge-messages
    replaced-csr revocation-per-cluster siem-delivery-unconfirmed sudo-password-visible
    swap-key-replaced takeover-plaintext timers-run-on-substituted-disk token-outlives-account
    tpm-serves-any-system unattended-boot
    unlisted-client-records unlock-credential-on-disk unrecognized-connector-secrets
    unsigned-reports untested-application-proof unverified-email unwanted-message-readers
    weak-ssh-algorithms writer-repeats-nonce
    zookeeper-keeps-connections
"""


def describe(gap):
    for section, names in IN_THREAT_MODEL.items():
        if gap.id in names.split():
            return f"[{gap.title}](threat-model.md#{section})"
    return gap.title if gap.page.startswith(FULL_DESCRIPTIONS) else gap.statement


def render_table(kind):
    fix = "Fix" if kind is GapKind.CLOSABLE else "Mitigation"
    lines = [f"| ID | Severity | Gap | {fix} |", "|---|---|---|---|"]
    for gap in list_known_gaps():
        if gap.kind is not kind:
            continue
        has_condition = gap.condition.text and gap.id not in WITHOUT_CONDITION.split()
        condition = f"<br>**If:** {gap.condition.text}" if has_condition else ""
        cells = (
            f"[{gap.id}]({gap.page})",
            gap.severity.capitalize(),
            describe(gap).removesuffix(".") + condition,
            gap.fix.removesuffix("."),
        )
        lines.append(f"| {' | '.join(cells)} |")
    return "".join(f"{line}\n" for line in lines)


def render_page():
    """Return the page, with the first table after each heading renewed."""
    text = PAGE.read_text()
    for kind, heading in HEADINGS.items():
        before, _, after = text.partition(f"\n{heading}\n")
        old = re.search(r"(^\|.*\n)+", after, re.MULTILINE)
        after = after[: old.start()] + render_table(kind) + after[old.end() :]
        text = f"{before}\n{heading}\n{after}"
    return text


def test_tables_match_the_catalogue():
    assert PAGE.read_text() == render_page(), f"python -m {__name__}"


if __name__ == "__main__":
    PAGE.write_text(render_page())
