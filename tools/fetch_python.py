"""Fetches a Python from conda-forge: fetch_python.py VERSION FOLDER, for make_environment.sh.

It runs on the older Python of the machine, and so cannot import splitbrain.
"""

import asyncio
import os
import sys

import rattler


async def fetch(version: str, folder: str) -> None:
    """Install the latest release of a version, such as "3.14", with the libraries that it needs."""
    mirror = os.environ.get("CONDA_CHANNEL_ALIAS")
    channel = f"{mirror.rstrip('/')}/conda-forge" if mirror else "conda-forge"
    records = await rattler.solve(
        [channel], [f"python {version}.*"], virtual_packages=rattler.VirtualPackage.detect()
    )
    await rattler.install(records, folder, show_progress=False)


if __name__ == "__main__":
    try:
        asyncio.run(fetch(*sys.argv[1:]))
    except Exception as error:  # noqa: BLE001 - rattler's errors have no common parent
        sys.exit(f"conda-forge: {error}")
