"""Looks up the API key for a queue manager that is registered with a coordinator, as the Rust client does.

The coordinator names the address, so `HANDFAST_KEY` never goes there, and a key from the environment goes only to this
host (S13). Other keys come from PostgreSQL's password file, whose lines name their server.
"""

from __future__ import annotations

import os
import re
from pathlib import Path

from ._addresses import Address, parse
from ._session import log
from .errors import JoinError

# The third and the fourth field of a line in the password file.
DATABASE = USER = "handfast"

FIELD = r"((?:\\.|[^:\\])*)"
LINE = re.compile(":".join([FIELD] * 5))


def service_key(name: str, url: str) -> str:
    """The key of a list goes to each of its addresses, so it must be allowed for all. No key is an empty string."""
    _, addresses = parse(url)
    variable = f"HANDFAST_PASSWORD_{name.upper().replace('-', '_')}"
    given = os.environ.get(variable, "").strip()
    if given and all(address.is_local for address in addresses):
        return given
    lines = _password_file()
    keys = {_key_of(address, lines) for address in addresses}
    if len(keys) == 1 and (key := keys.pop()):
        return key
    if given:
        wanted = " and ".join(f"{each.host}:{each.port}:{DATABASE}:{USER}:KEY" for each in addresses)
        raise JoinError(f"{variable} is sent only to this host; add {wanted} to ~/.pgpass, with mode 0600")
    return ""


def _password_file() -> list[str]:
    path = Path(os.environ.get("PGPASSFILE") or os.path.expanduser("~/.pgpass"))
    try:
        if not path.is_file():
            return []
        if os.name == "posix" and path.stat().st_mode & 0o077:
            log.warning("%s is ignored because other users can access it; run: chmod 600 %s", path, path)
            return []
        return path.read_text("utf-8").splitlines()
    except (OSError, UnicodeDecodeError) as error:
        log.warning("%s is ignored: %s", path, error)
        return []


def _key_of(address: Address, lines: list[str]) -> str:
    wanted = (address.host, str(address.port), DATABASE, USER)
    for line in lines:
        found = None if line.startswith("#") else LINE.match(line)
        if found and all(field == "*" or _unescaped(field) == value for field, value in zip(found.groups(), wanted)):
            return _unescaped(found[5])
    return ""


def _unescaped(field: str) -> str:
    return re.sub(r"\\(.)", r"\1", field)
