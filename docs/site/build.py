"""Builds the site in DIRECTORY/html, with the API references that are in DIRECTORY/api. scripts/site.sh runs it.

The site has the layout of the repository, so relative links work in both.
"""

import json
import re
import shutil
import subprocess
import sys
from pathlib import Path

import checkout
import links
import pages

HERE = Path(__file__).parent
CONTENTS = "docs/README.md"
API_PAGE = "docs/reference/api.md"


def write(file: Path, content: bytes) -> None:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_bytes(content)


def stage(path: str, page: str, directory: Path) -> None:
    """Writes a page for the generator, together with the images and source files that it links to."""

    def follow(link: re.Match[str]) -> str:
        target = pages.resolve(path, link[2])
        file = checkout.ROOT / target
        if not file.exists():
            return link[0]
        # The site has no directory listings, and the generator skips hidden files.
        if file.is_dir() or target.startswith("."):
            return link[1]
        if file.suffix in (".png", ".svg", ".csv"):
            write(directory / target, file.read_bytes())
        elif file.suffix != ".md":
            write(directory / f"{target}.md", pages.source_page(target, file.read_text("utf-8")).encode())
            return f"[{link[1]}]({link[2]}.md)"
        return link[0]

    write(directory / path, pages.convert(pages.LINK.sub(follow, page)).encode())


def configuration(contents: str) -> str:
    entries = [{"Home": [{"Handfast": "README.md"}, {"Contents": CONTENTS}]}, *pages.navigation(CONTENTS, contents)]
    # With these separators, JSON's objects are TOML's inline tables.
    return f"{(HERE / 'zensical.toml').read_text('utf-8')}\nnav = {json.dumps(entries, separators=(', ', ' = '))}\n"


def build(directory: Path) -> None:
    for old in ("pages", "html"):
        shutil.rmtree(directory / old, ignore_errors=True)
    manual = checkout.read("*.md", ":!.github", ":!packaging")
    manual[API_PAGE] = re.sub(
        r"`((api/\w+)/\S+)`",
        lambda path: f"[Open the reference](../../{path[1]})" if (directory / path[2]).exists() else "Not built",
        manual[API_PAGE],
    )
    for path, page in manual.items():
        stage(path, page, directory / "pages")
    shutil.copy(HERE / "site.css", directory / "pages")
    write(directory / "zensical.toml", configuration(manual[CONTENTS]).encode())
    subprocess.run([sys.executable, "-m", "zensical", "build", "--clean", "--strict"], cwd=directory, check=True)
    shutil.copytree(directory / "api", directory / "html/api")


if __name__ == "__main__":
    build(Path(sys.argv[1]))
    sys.exit("\n".join(links.problems(Path(sys.argv[1], "html"))) or None)
