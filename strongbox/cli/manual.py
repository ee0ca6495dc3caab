"""``strongbox help``: shows and searches the manual and its example files, offline."""

from __future__ import annotations

import re
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence, Set
from dataclasses import dataclass
from pathlib import Path

import click

from strongbox.cli import manual_search
from strongbox.cli.command_group import EXIT_UNKNOWN, CliError

_MANUAL = Path(__file__).parents[1] / "docs"
_CHANGELOG = Path(__file__).parents[1] / "CHANGELOG.md"
#: The pages that are enough to install and run a cluster, in the order of the site.
CORE_PAGES = (
    "index", "tutorial", "lab", "install", "operations", "certificates", "volumes", "aws",
    "hardening", "log-redaction",
)  # fmt: skip
#: Other names of each page. A real page or example of the same name comes first.
PAGE_ALIASES = {
    "adopt": "existing-cluster takeover",
    "audit": "audit-log siem",
    "authentication": "listeners mtls principal-mapping principals sasl scram users",
    "aws": "ebs ec2",
    "backup": "backups restore snapshots",
    "ca-keys": "hsm pkcs11",
    "certificates": "ca ca-rotation cas certificate-rotation certs pki renewal rotation",
    "changelog": "release-notes",
    "client-setup": "bundles client clients",
    "commands": "cli deploys",
    "company-root": "chain intermediate-ca subordinate-ca",
    "connect": "connectors kafka-connect",
    "custody": "key-management kmip kms vault",
    "cves": "cve vulnerabilities",
    "disaster-recovery": "dr failback failover mirror mirroring mirrormaker",
    "encryption": "cipher-suites ciphers security tls",
    "external-ca": "corporate-ca",
    "index": "overview readme",
    "install": "getting-started installation quickstart",
    "kafka-plugins": "plugins",
    "kraft-migration": "migrate migration zookeeper-to-kraft",
    "limitations": "comparison cp-ansible limits strimzi unsupported",
    "log-redaction": "logging logs redaction",
    "messages": "end-to-end-encryption message-encryption",
    "messages-java": "java",
    "messages-python": "python",
    "metrics": "alerts grafana monitoring prometheus",
    "oidc": "oauth oauthbearer sso",
    "outages": "disk-full power-loss status",
    "ports": "firewall",
    "requirements": "sizing",
    "restarts": "patching restart rolling-restart rolling-restarts",
    "revocation": "revoke",
    "scaling": "rack-awareness reassignment",
    "settings": "config configuration",
    "ssh-and-offline-hosts": "bastion ssh",
    "support-matrix": "operating-systems",
    "team": "offboarding onboarding",
    "topics-acls-quotas": "acl acls authorization quotas topics",
    "troubleshooting": "errors",
    "upgrade-kafka": "kafka-upgrade rolling-upgrade",
    "upgrade-strongbox": "upgrades",
    "verify": "claims compliance evidence reports",
    "volume-keys": "key-rotation recovery-key",
    "volumes": "disks luks",
}
#: Subjects that are one section of a page: the page, the section's heading, and their names.
SECTION_NAMES = {
    ("authentication", "Certificate revocation lists (CRLs)"): "crl crls ocsp",
    ("encryption", "FIPS 140"): "fips",
    ("encryption", "Hybrid post-quantum key exchange"): "key-exchange ml-kem post-quantum pqc",
    ("lab", "Virtual machines with Vagrant"): "vagrant",
    ("requirements", "Prepare a restricted host"): "prepare-hosts rhel",
    ("requirements", "Run several services on one host"): "shared-hosts",
    ("scaling", "KRaft controllers"): "controllers kraft",
    ("verify", "Signed reports"): "report-signing",
}
# Search limits: sections quoted, and characters per passage.
_SECTIONS, _WIDTH = 6, 92
# These pages mention nearly everything, so a guide with the same words comes first.
_GENERAL_PAGES = {"commands", "glossary", "index", "settings", "tutorial"}
_GENERAL_PAGE_WEIGHT = 0.6


@dataclass(frozen=True)
class _Passage:
    """A heading, paragraph, list item, table row or line of code, on one line."""

    page: str
    text: str
    is_heading: bool


@click.command("help")
@click.argument("words", nargs=-1, metavar="[PAGE | WORD...]")
@click.option(
    "-s",
    "--search",
    "searches",
    is_flag=True,
    help="Search, even if a page has that name; exit with 0 if something is found.",
)
def show_manual(words: Sequence[str], searches: bool) -> None:
    """Show or search the manual.

    Without arguments, lists the pages and the example files. A page is also found by its usual
    subject, such as `acls` or `disaster-recovery`. If there is no such page, the command searches
    and exits with 1.

    A search shows the best sections first. It ignores case, the order of the words, endings such as
    -s and -ing, and filler words such as "how" and "the". It knows common synonyms.

    \b
    Examples:
      strongbox help acls
      strongbox help --search rolling restart
      strongbox help --search "how do I add a broker?"
      strongbox help examples/sign-by-acme >sign
    """
    pages = {path.stem: path for path in sorted(_MANUAL.glob("*.md"))}
    pages["changelog"] = _CHANGELOG
    examples = {f"examples/{path.name}": path for path in sorted(_MANUAL.glob("examples/*"))}
    name = _resolve_page_name(words, [*pages, *examples])
    if not words:
        _print_table_of_contents(pages, examples)
    elif searches:
        if not (results := _search_pages(pages, words)):
            raise CliError(
                f"no page mentions {' and '.join(words)}: `strongbox help` lists all pages"
            )
        click.echo(results)
    elif name in pages:
        click.echo_via_pager(_read_text(pages[name]))
    elif section := _read_named_section(name, pages):
        click.echo_via_pager(section)
    elif name in examples:
        click.echo(_read_text(examples[name]), nl=False)  # unchanged, so that it can be saved
    elif name == "examples":
        click.echo("\n".join(examples))
    else:
        missing = f"there is no page {' '.join(words)!r}"
        if not (results := _search_pages(pages, words)):
            raise CliError(f"{missing}: `strongbox help` lists them")
        CliError(f"{missing}, but these pages mention it:").show()
        click.echo(results)
        sys.exit(EXIT_UNKNOWN)


def _resolve_page_name(words: Sequence[str], names: Sequence[str]) -> str:
    """Return the name of the page or example that `words` refer to, accepting paths and aliases
    too.
    """
    name = re.sub(r"[ _]", "-", "-".join(words).lower())
    name = name.removeprefix("docs/").removesuffix(".md").removesuffix("/")
    others = (page for page, text in PAGE_ALIASES.items() if name in text.split())
    return next(
        (candidate for candidate in (name, f"examples/{name}", *others) if candidate in names), name
    )


def _read_text(path: Path) -> str:
    return path.read_text(encoding="utf-8")


def _read_named_section(name: str, pages: Mapping[str, Path]) -> str:
    """Return the section that `SECTION_NAMES` has under `name`, with its subsections, or ""."""
    for (page, heading), names in SECTION_NAMES.items():
        if name in names.split():
            _, title, rest = _read_text(pages[page]).partition(f"\n## {heading}\n")
            return title.lstrip() + rest.partition("\n## ")[0]
    return ""


def _read_page_title(path: Path) -> str:
    return _read_text(path).partition("\n")[0].removeprefix("# ")


def _print_table_of_contents(pages: Mapping[str, Path], examples: Mapping[str, Path]) -> None:
    width = max(map(len, pages))
    click.echo("`strongbox help PAGE` shows a page, and `strongbox help -s WORD` searches all.")
    core = [name for name in CORE_PAGES if name in pages]
    for title, names in (("The core", core), ("Further pages", sorted(pages.keys() - core))):
        click.echo(f"\n{title}:")
        for name in names:
            click.echo(f"  {name:<{width}}  {_read_page_title(pages[name])}")
    click.echo("\nExample files (`strongbox help examples/NAME >FILE` saves one):")
    for name in examples:
        click.echo(f"  {name}")


def _split_into_passages(page: str, text: str) -> Iterator[_Passage]:
    """Yield the passages of a page, each joined into one line so that a search finds wrapped
    phrases.
    """
    for index, part in enumerate(re.split(r"(?m)^ *```.*$", text)):
        if index % 2:
            yield from (_Passage(page, line.strip(), False) for line in part.splitlines())
            continue
        part = re.sub(r"!?\[([^]]*)\]\([^)]*\)", r"\1", part)
        for block in re.split(r"\n\s*\n|\n(?= *(?:[|#]|[-*] |\d+\. ))", part):
            line = " ".join(block.split())
            yield _Passage(page, line, line.startswith("#"))


def _split_into_sections(page: str, text: str) -> list[list[_Passage]]:
    """Return the passages of a page in sections, each of which begins with its heading."""
    sections: list[list[_Passage]] = []
    for item in _split_into_passages(page, text):
        if item.is_heading or not sections:
            sections.append([])
        sections[-1].append(item)
    return sections


def _list_keywords(heading: _Passage, title: str, index: str) -> str:
    """Return further words for a section: its page's title and aliases, and the task and the link
    under which `index` lists it.
    """
    anchor = re.sub(r"[^\w -]", "", heading.text.lower()).strip().replace(" ", "-")
    is_title = heading.text.startswith("# ")
    target = f"]({heading.page}.md)" if is_title else f"]({heading.page}.md#{anchor})"
    words = [title, PAGE_ALIASES.get(heading.page, "")]
    words.append(SECTION_NAMES.get((heading.page, heading.text.lstrip("# ")), ""))
    rows = index.splitlines() if target in index else []
    for row in rows:
        if row.startswith("|") and target in row:
            words += [row.split("|")[1], row.partition(target)[0].rpartition("[")[2]]
    return " ".join(words)


@dataclass(frozen=True)
class _Match:
    section: Sequence[_Passage]
    score: float
    has_all_words: bool

    @property
    def page(self) -> str:
        return self.section[0].page


def _search_pages(pages: Mapping[str, Path], words: Sequence[str]) -> str:
    """Return the sections that best match `words`, as text grouped by page.

    A passage with all words as they were typed counts more, and matches also inside longer words.
    Further pages are named if a section has all words.
    """
    words = [word.replace("\u2019", "'") for word in words]  # as in a pasted question
    index = _read_text(pages["index"]) if "index" in pages else ""
    titles = {name: _read_page_title(path) for name, path in pages.items()}
    sections = [
        section
        for name, path in pages.items()
        for section in _split_into_sections(name, _read_text(path))
    ]
    passages = [passage for section in sections for passage in section]
    literal = {*manual_search.filter_by_words(passages, words, lambda passage: passage.text)}
    texts = [_list_searched_texts(section, titles, index) for section in sections]
    scores = manual_search.score_sections(texts, " ".join(words))
    matches = _rank_sections(sections, scores, literal)
    return _format_matches(matches, titles, words, literal)


def _list_searched_texts(
    section: Sequence[_Passage], titles: Mapping[str, str], index: str
) -> tuple[str, str, str]:
    """Return a section's keywords, heading and body."""
    heading, *body = section
    keywords = _list_keywords(heading, titles[heading.page], index)
    return keywords, heading.text, " ".join(passage.text for passage in body)


def _rank_sections(
    sections: Sequence[Sequence[_Passage]],
    scores: Iterable[tuple[float, float]],
    literal: Set[_Passage],
) -> list[_Match]:
    """Return the sections that match, the best first.

    :param scores: for each section, the share of the words that it has, and its relevance.
    :param literal: the passages that have all words as they were typed.
    """
    matches = []
    for section, (share, relevance) in zip(sections, scores, strict=True):
        weight = _GENERAL_PAGE_WEIGHT if section[0].page in _GENERAL_PAGES else 1
        if not literal.isdisjoint(section):
            matches.append(_Match(section, weight * relevance * 1.25, has_all_words=True))
        elif relevance:
            matches.append(_Match(section, weight * relevance, has_all_words=share == 1))
    return sorted(matches, key=lambda match: -match.score)


def _format_matches(
    matches: Sequence[_Match],
    titles: Mapping[str, str],
    words: Sequence[str],
    literal: Set[_Passage],
) -> str:
    """Quote the best sections, and name the other pages that have a section with all words."""
    quoted: dict[str, list[str]] = {}
    for match in matches[:_SECTIONS]:
        quoted.setdefault(match.page, []).extend(_quote_section(match.section, words, literal))
    lines = []
    for page, quotes in quoted.items():
        lines += [f"{page}: {titles[page]}", *(f"    {quote}" for quote in quotes)]
    complete = dict.fromkeys(match.page for match in matches if match.has_all_words)
    if others := [page for page in complete if page not in quoted]:
        lines.append(f"also in: {', '.join(others)}")
    return "\n".join(lines)


def _quote_section(
    section: Sequence[_Passage], words: Sequence[str], literal: Set[_Passage]
) -> Iterator[str]:
    """Yield a section's heading, and an excerpt of the passage with the most of `words`."""
    stems = {*manual_search.list_stems(" ".join(words))}

    def find_words(item: _Passage) -> list[str]:
        return [
            token
            for token in item.text.split()
            if stems.intersection(manual_search.list_stems(token))
        ]

    def rate(item: _Passage) -> tuple[bool, int]:
        return item in literal, len(stems.intersection(manual_search.list_stems(item.text)))

    heading, *text = section
    yield heading.text
    best = max(text, key=rate, default=None)
    if best and any(rate(best)):
        word = words[0] if best in literal else find_words(best)[0]
        yield f"  {_excerpt_around_word(best.text, word)}"


def _excerpt_around_word(text: str, word: str) -> str:
    """Return a line's worth of `text` around the first occurrence of `word`, cut between words."""
    match = manual_search.compile_search_pattern(word).search(text)
    at = match.start() if match else text.lower().find(word.lower())
    start = text.rfind(" ", 0, max(0, min(at - _WIDTH // 3, len(text) - _WIDTH))) + 1
    end = text.find(" ", start + _WIDTH - _WIDTH // 8)
    return f"{'… ' if start > 0 else ''}{text[start:] if end < 0 else f'{text[start:end]} …'}"
