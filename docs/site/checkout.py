"""Lists the files of the checkout, without those that Git ignores."""

import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


def read(*patterns: str) -> dict[str, str]:
    """Returns the text of each matching file, by its path from the root."""
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", "--", *patterns, ":!vendor"]
    paths = subprocess.check_output(command, cwd=ROOT, text=True).split("\0")
    return {path: (ROOT / path).read_text("utf-8") for path in sorted(paths) if (ROOT / path).is_file()}
