"""The manual as the site that `make docs` builds."""

import re
import shutil
import subprocess
import sys
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import urlsplit

import pytest
import yaml

from strongbox.cli.manual import CORE_PAGES, PAGE_ALIASES, SECTION_NAMES

PROJECT = Path(__file__).resolve().parents[3]
PAGES = sorted(path.name for path in PROJECT.glob("docs/*.md"))
# The theme's script can fetch these, for pages with the elements below or for very old browsers.
ON_DEMAND = re.compile(
    r"https://(unpkg\.com/(mermaid|glightbox|pyodide|ace-builds|resize-observer-polyfill)\b"
    r"|cdn\.jsdelivr\.net/pyodide/|api\.github\.com/)"
)
DEMANDS = {"mermaid", "glightbox", "pyodide", "md-source"}
NOT_FETCHED = re.compile(r"http://www\.w3\.org/|https://fontawesome\.com")  # namespaces, a licence


def listed(entry):
    """The pages of a part of the navigation."""
    if isinstance(entry, str):
        return [entry]
    inner = entry.values() if isinstance(entry, dict) else entry
    return [page for item in inner for page in listed(item)]


def build(folder):
    words = [sys.executable, "-m", "zensical", "build", "--strict"]
    return subprocess.run(words, cwd=folder, capture_output=True, text=True, check=False)


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    folder = tmp_path_factory.mktemp("manual")
    shutil.copytree(PROJECT / "docs", folder / "docs")
    shutil.copy(PROJECT / "mkdocs.yml", folder)
    built = build(folder)
    assert built.returncode == 0, re.sub(r"\x1b\[[\d;]*m", "", built.stdout + built.stderr)
    return folder / "site"


class Outside(HTMLParser):
    """Collects what makes a browser ask another server without a click."""

    def __init__(self, text):
        super().__init__()
        self.found = re.findall(r"""(?:url\(|@import )\s*["']?(?:https?:)?//[^\s)]+""", text)
        self.feed(text)

    def handle_starttag(self, tag, attrs):
        for name, value in attrs:
            if name == "class":
                self.found += DEMANDS.intersection((value or "").split())
            elif name in ("src", "srcset", "data", "poster", "href", "xlink:href") and tag != "a":
                self.found += [value] * bool(urlsplit(value or "").netloc)


def test_every_page_is_in_the_navigation_once():
    assert sorted(listed(yaml.safe_load((PROJECT / "mkdocs.yml").read_text())["nav"])) == PAGES


def test_the_core_comes_first_in_the_site_and_the_index():
    core = [f"{page}.md" for page in CORE_PAGES]
    assert listed(yaml.safe_load((PROJECT / "mkdocs.yml").read_text())["nav"][0]) == core
    first_section = re.split(r"\n##+ ", (PROJECT / "docs/index.md").read_text())[1]
    linked = re.findall(r"\]\(([\w-]+\.md)", first_section)
    assert ["index.md", *dict.fromkeys(linked)] == core


def test_each_page_alias_leads_to_exactly_one_page():
    assert {f"{page}.md" for page in PAGE_ALIASES} <= {*PAGES, "changelog.md"}
    names = " ".join([*PAGE_ALIASES.values(), *SECTION_NAMES.values()]).split()
    assert len(names) == len({*names} - {page.removesuffix(".md") for page in PAGES})


def test_every_page_is_built_and_can_be_searched(site):
    index = (site / "search.json").read_text()
    for page in PAGES:
        name = page.replace(".md", ".html")
        assert 'data-md-component="search"' in (site / name).read_text()
        assert f'"{name}' in index
    assert "access_acls" in index


def test_site_loads_no_external_resources(site):
    for path in site.rglob("*"):
        if path.suffix in (".html", ".svg", ".css"):
            assert not Outside(path.read_text()).found, path
        elif path.suffix == ".js":
            for url in re.findall(r"https?://[\w.-]+[^\s\"'`]*", path.read_text()):
                assert ON_DEMAND.match(url) or NOT_FETCHED.match(url), path


@pytest.mark.parametrize(
    "text",
    [
        '<link rel="stylesheet" href="https://fonts.example/css">',
        '<img src="//example.com/a.png">',
        "@font-face{src:url('https://example.com/a.woff2')}",
        '<pre class="mermaid">',
    ],
)
def test_external_resource_detector_finds_resources_but_not_links(text):
    assert Outside(text).found
    assert not Outside('<a href="https://example.com"><img src="a.png"></a>').found


@pytest.mark.parametrize("target", ["#there", "#gone", "gone.md"])
def test_a_broken_link_fails_the_build(target, tmp_path):
    config = yaml.safe_load((PROJECT / "mkdocs.yml").read_text())
    config |= {"nav": ["index.md"], "plugins": []}
    (tmp_path / "mkdocs.yml").write_text(yaml.safe_dump(config))
    (tmp_path / "docs").mkdir()
    (tmp_path / "docs/index.md").write_text(f"# Title\n\n## There\n\n[link]({target})\n")
    assert (build(tmp_path).returncode == 0) is (target == "#there")
