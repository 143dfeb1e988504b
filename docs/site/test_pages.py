"""Tests the snippets, the conversion of pages and the check of links."""

from pathlib import Path

import checkout
import links
import pages
import pytest
import snippets

SOURCE = "setup()\n    // docs:begin send\n    send(\n        1)\n    // docs:end\ncheck()\n"
SOURCES = {f"test{extension}": SOURCE for extension in snippets.LANGUAGES}
PAGE = "Before\n\n<!-- Snippet: send -->\nstale\n<!-- End -->\n\nAfter\n"


def test_a_snippet_replaces_stale_code_and_becomes_tabs() -> None:
    found = snippets.collect(SOURCES)
    filled = snippets.fill(PAGE, found)
    assert "stale" not in filled
    assert snippets.fill(filled, found) == filled
    assert '=== "Node"\n\n    ```ts\n    send(\n        1)\n    ```\n\n=== ".NET"' in pages.convert(filled)


@pytest.mark.parametrize(
    ("source", "page", "error"),
    [
        ("", PAGE, "Rust has no snippet send"),
        (SOURCE * 2, PAGE, "already has a snippet send"),
        ("// docs:begin open\n" + SOURCE, PAGE, "open has no docs:end"),
        (SOURCE, "<!-- Snippet: send -->\nText\n" + PAGE, "no <!-- End -->"),
    ],
)
def test_a_bad_snippet_is_refused(source: str, page: str, error: str) -> None:
    with pytest.raises(ValueError, match=error):
        snippets.fill(page, snippets.collect({**SOURCES, "test.rs": source}))


def test_lists_are_indented_and_their_code_is_kept() -> None:
    page = "1. a\n\n   ```\n   - b\n     c\n   ```\n\n   - d\n     e\n\nf"
    assert pages.convert(page) == "1. a\n\n    ```\n    - b\n      c\n    ```\n\n    - d\n        e\n\nf"


def test_only_code_loses_the_backslash_before_a_pipe() -> None:
    assert pages.convert(r"| `a\|b` | c\|d |") == r"| `a|b` | c\|d |"


def test_the_navigation_follows_the_headings() -> None:
    contents = "# All\n## A\n### B\n| [C](c.md) | [no](no.md) |\n## D\n- [E](../e.md)"
    expected = [{"A": [{"B": [{"C": "docs/c.md"}]}]}, {"D": [{"E": "e.md"}]}]
    assert pages.navigation("docs/README.md", contents) == expected


def test_the_contents_list_every_page() -> None:
    manual = checkout.read("docs/*.md")
    listed = {pages.resolve("docs/README.md", link[2]) for link in pages.LINK.finditer(manual.pop("docs/README.md"))}
    assert set(manual) - listed == set()


def test_broken_links_and_other_hosts_are_found(tmp_path: Path) -> None:
    (tmp_path / "b.html").write_text('<h1 id="top"><a href="https://example.org"><img src="//example.org/c.png">')
    (tmp_path / "a.html").write_text('<a href="b.html#top"><a href="b.html#gone"><a href="gone.html">')
    assert list(links.problems(tmp_path)) == [
        "a.html: broken link to b.html#gone",
        "a.html: broken link to gone.html",
        "b.html: loads //example.org/c.png from another host",
    ]
