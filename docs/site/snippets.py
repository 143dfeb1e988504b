#!/usr/bin/env python3
"""Checks that the examples in the manual are those of the clients' tests. With UPDATE=1, copies them into the pages.

A test has an example between the comments `docs:begin NAME` and `docs:end`. A page shows it in all languages between
the lines `<!-- Snippet: NAME -->` and `<!-- End -->`.
"""

import os
import re
import sys
import textwrap
from pathlib import PurePath

import checkout

# The title and the code block's language for each file extension, in the order of the tabs.
LANGUAGES = {
    ".py": ("Python", "python"),
    ".java": ("Java", "java"),
    ".ts": ("Node", "ts"),
    ".cs": (".NET", "csharp"),
    ".rs": ("Rust", "rust"),
}

BEGIN = re.compile(r"^ *(?:#|//) docs:begin (\S+)\n", re.MULTILINE)
END = re.compile(r"^ *(?:#|//) docs:end$", re.MULTILINE)
PLACE = re.compile(r"^<!-- Snippet: (\S+) -->\n(.*?)^<!-- End -->$", re.MULTILINE | re.DOTALL)

# The code for each name and file extension.
Snippets = dict[tuple[str, str], str]


def collect(sources: dict[str, str]) -> Snippets:
    snippets: Snippets = {}
    for path, text in sources.items():
        parts = BEGIN.split(text)
        for name, rest in zip(parts[1::2], parts[2::2], strict=True):
            key, end = (name, PurePath(path).suffix), END.search(rest)
            if not end:
                raise ValueError(f"{path}: the snippet {name} has no docs:end")
            if key in snippets:
                raise ValueError(f"{path}: this language already has a snippet {name}")
            snippets[key] = textwrap.dedent(rest[: end.start()]).strip("\n")
    return snippets


def fill(page: str, snippets: Snippets) -> str:
    def blocks(place: re.Match[str]) -> str:
        name = place[1]
        if "<!--" in place[2]:
            raise ValueError(f"a page has no <!-- End --> after the snippet {name}")
        parts = [f"<!-- Snippet: {name} -->"]
        for extension, (title, language) in LANGUAGES.items():
            if (name, extension) not in snippets:
                raise ValueError(f"{title} has no snippet {name}: mark one in a test with docs:begin {name}")
            parts += [f"**{title}**", f"```{language}\n{snippets[name, extension]}\n```"]
        return "\n\n".join([*parts, "<!-- End -->"])

    return PLACE.sub(blocks, page)


def main() -> None:
    snippets = collect(checkout.read(*(f"*{extension}" for extension in LANGUAGES)))
    for path, page in checkout.read("*.md").items():
        filled = fill(page, snippets)
        if filled != page:
            if not os.environ.get("UPDATE"):
                raise ValueError(f"{path} is out of date; run: UPDATE=1 docs/site/snippets.py")
            (checkout.ROOT / path).write_text(filled, "utf-8")


if __name__ == "__main__":
    try:
        main()
    except ValueError as error:
        sys.exit(str(error))
