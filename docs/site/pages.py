"""Converts the repository's Markdown, which is written for GitHub, to the dialect of the site generator."""

import posixpath
import re
import textwrap
from typing import Union

from snippets import PLACE

LINK = re.compile(r"\[([^\[\]]*)\]\(([^():#\s]+)(#[^()\s]*)?\)")
LIST_ITEM = re.compile(r" *(?:[-*]|\d+\.) ")
TITLED_BLOCK = re.compile(r"^\*\*([^\n]+)\*\*\n\n(```.*?^```)$", re.MULTILINE | re.DOTALL)

# Each entry has one title, with a page or with further entries.
Navigation = list[dict[str, Union[str, "Navigation"]]]


def resolve(page: str, link: str) -> str:
    return posixpath.normpath(posixpath.join(posixpath.dirname(page), link))


def convert(page: str) -> str:
    return with_tabs(with_plain_pipes(with_indented_lists(page)))


def with_tabs(page: str) -> str:
    def tab(block: re.Match[str]) -> str:
        return f'=== "{block[1]}"\n\n{textwrap.indent(block[2], "    ")}'

    return PLACE.sub(lambda place: TITLED_BLOCK.sub(tab, place[2]), page)


def with_plain_pipes(page: str) -> str:
    """In a table, GitHub needs a backslash before a pipe in code. Python-Markdown would show that backslash."""

    def plain(row: re.Match[str]) -> str:
        return re.sub(r"`[^`]*`", lambda code: code[0].replace(r"\|", "|"), row[0])

    return re.sub(r"(?m)^ *\|.*", plain, page)


def with_indented_lists(page: str) -> str:
    """GitHub aligns the content of a list item with its first word. Python-Markdown needs four spaces per level."""
    lines = []
    margins = [0]
    in_code = False
    for line in page.split("\n"):
        while line and not in_code and not line.startswith(" " * margins[-1]):
            margins.pop()
        lines.append(line and "    " * (len(margins) - 1) + line[margins[-1] :])
        in_code ^= line.lstrip().startswith("```")
        if not in_code and (item := LIST_ITEM.match(line)):
            margins.append(item.end())
    return "\n".join(lines)


def source_page(path: str, text: str) -> str:
    language = posixpath.splitext(path)[1][1:] or "text"
    return f"---\nsearch:\n  exclude: true\n---\n\n# `{path}`\n\n`````{language}\n{text.rstrip()}\n`````\n"


def navigation(path: str, contents: str) -> Navigation:
    """Reads a table of contents: its headings, and the link at the start of each table row or list item."""
    levels: list[Navigation] = [[]]
    for line in contents.splitlines():
        if heading := re.match(r"#(#+) (.*)", line):
            section: Navigation = []
            del levels[len(heading[1]) :]
            levels[-1].append({heading[2]: section})
            levels.append(section)
        elif line.startswith(("| ", "- ")) and (link := LINK.match(line, 2)):
            levels[-1].append({link[1].replace("`", ""): resolve(path, link[2])})
    return levels[0]
