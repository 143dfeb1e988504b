"""Runs the driver of the blocking client, or with `--asyncio` that of the asyncio client."""

import sys

from commands import serve

serve(is_asyncio="--asyncio" in sys.argv)
