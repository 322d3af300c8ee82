"""Installs into this Python's environment, at the versions in constraints.txt.

    python tools/install.py PIP_ARGUMENT...

uv is several times as fast as pip, but does not read pip's configuration. It gets pip's index and certificate settings as variables.
pip does the install if it has any other setting that matters, or if uv fails.
"""

from __future__ import annotations

import ast
import os
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

PIP: Final = (sys.executable, "-m", "pip", "--disable-pip-version-check")
UV: Final = Path(sys.executable).with_name("uv")
# Most modules of the libraries are never imported, so they are not byte-compiled.
INSTALL: Final = ("install", "--quiet", "--no-compile", "--constraint", "constraints.txt")
# In pip's order of precedence, lowest first.
SECTIONS: Final = ("global", "install", ":env:")
UV_VARIABLES: Final = {
    "index-url": "UV_INDEX_URL",
    "extra-index-url": "UV_EXTRA_INDEX_URL",
    "find-links": "UV_FIND_LINKS",
    "trusted-host": "UV_INSECURE_HOST",
    "cert": "SSL_CERT_FILE",
    "client-cert": "SSL_CLIENT_CERT",
}
# These do not affect what is installed, or from where.
HARMLESS: Final = {
    "break-system-packages", "cache-dir", "default-timeout", "disable-pip-version-check", "no-cache-dir", "no-input", "progress-bar",
    "require-virtualenv", "retries", "root-user-action", "timeout",
}  # fmt: skip


def uv_variables(pip_configuration: str) -> dict[str, str] | None:
    """Translate the output of `pip config list`. Returns None if a setting has no translation."""
    entries = [line.partition("=") for line in pip_configuration.splitlines()]
    settings = {
        key.partition(".")[2]: ast.literal_eval(value).split()
        for section in SECTIONS
        for key, _, value in entries
        if key.startswith(f"{section}.")
    }
    if settings.keys() - UV_VARIABLES.keys() - HARMLESS:
        return None
    # pip ignores a missing directory, and uv fails.
    links = [link for link in settings.pop("find-links", []) if "://" in link or os.path.exists(link)]
    if links:
        settings["find-links"] = [",".join(links)]
    return {UV_VARIABLES[name]: " ".join(words) for name, words in settings.items() if name in UV_VARIABLES}


def main(arguments: Sequence[str]) -> int:
    variables = uv_variables(subprocess.check_output([*PIP, "config", "list"], text=True))
    if variables is not None and (UV.exists() or subprocess.call([*PIP, *INSTALL, "--only-binary", "uv", "uv"]) == 0):
        if subprocess.call([UV, "pip", *INSTALL, "--python", sys.executable, *arguments], env=os.environ | variables) == 0:
            return 0
        print("uv failed; retrying with pip.", file=sys.stderr)
    return subprocess.call([*PIP, *INSTALL, *arguments])


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
