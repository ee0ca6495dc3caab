"""The manual's list of known gaps comes from the catalogue. Running this module rewrites it."""

import re
import textwrap
from pathlib import Path

from strongbox.compliance.gap_types import GapKind
from strongbox.workflows.readiness.known_gaps import list_known_gaps

PAGE = Path(__file__).resolve().parents[3] / "docs/known-gaps.md"
HEADINGS = {
    GapKind.CLOSABLE: "## Gaps that a setting or step closes",
    GapKind.DEFECT: "## Open defects",
    GapKind.INHERENT: "## Limits of any such system",
}


def render_gap(gap):
    # "A host …" continues the sentence, and a name such as "SSH" or "Kafka" keeps its capital.
    condition = re.sub(r"^(?!Kafka)[A-Z](?![A-Z])", lambda it: it[0].lower(), gap.condition.text)
    opening = f"**{gap.severity.capitalize()}**{f', if {condition}' if condition else ''}."
    remedy = "Fix" if gap.kind is GapKind.CLOSABLE else "Mitigation"
    text = f"{opening} {gap.statement} [{remedy}]({gap.page}): {gap.fix}"
    words = re.findall(r"(?:`[^`]*`|\S)+", text)  # a command stays on one line
    joined = " ".join(word.replace(" ", "\0") for word in words)
    lines = textwrap.fill(joined, 100, break_long_words=False, break_on_hyphens=False)
    return f"### {gap.id}\n\n" + lines.replace("\0", " ")


def render_page():
    """Return the page, with all that follows its introduction renewed."""
    parts = [PAGE.read_text().partition("\n## ")[0].rstrip()]
    for kind, heading in HEADINGS.items():
        parts += [heading, *(render_gap(gap) for gap in list_known_gaps() if gap.kind is kind)]
    return "\n\n".join(parts) + "\n"


def test_page_matches_the_catalogue():
    assert PAGE.read_text() == render_page(), f"python -m {__name__}"


def test_no_gap_names_a_release():
    assert re.findall(r"20\d\d\.\d+\.\d+|earl(?:y|ier) release", render_page()) == []


def test_tests_that_the_threat_model_names_exist():
    paths = re.findall(
        r"`((?:unit|fake|machine|lab|scenarios)/[\w/.]*)`",
        PAGE.with_name("threat-model.md").read_text(),
    )
    assert paths
    assert [path for path in paths if not (PAGE.parents[1] / "tests" / path).exists()] == []


if __name__ == "__main__":
    PAGE.write_text(render_page())
