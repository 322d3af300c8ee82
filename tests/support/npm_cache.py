"""Installs the npm packages that tests run as servers, once per machine."""

import json
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

_INSTALL = ("npm", "install", "--ignore-scripts", "--no-package-lock", "--no-audit", "--no-fund", "--loglevel=error")


def package_home(name, version):
    return Path.home() / ".cache" / "odradek" / name / version


def install(name, version, omitted=()):
    """Return the reason why the package is unavailable, or None. An empty package replaces each `omitted` dependency."""
    for tool in ("node", "npm"):
        if shutil.which(tool) is None:
            return f"there is no {tool} on the path"
    if (home := package_home(name, version)).exists():
        return None
    home.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=home.parent) as work:
        made = Path(work, "made")
        (made / "empty").mkdir(parents=True)
        (made / "empty" / "package.json").write_text('{"name": "empty", "version": "1.0.0"}')
        (made / "empty" / "index.js").write_text("")
        (made / "package.json").write_text(
            json.dumps({"dependencies": {name: version}, "overrides": dict.fromkeys(omitted, "file:./empty")})
        )
        done = subprocess.run(_INSTALL, cwd=made, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        if done.returncode != 0:
            return f"npm could not install {name}: {done.stderr[-500:]}"
        # Another process may have installed it meanwhile.
        if not home.exists():
            os.replace(made, home)
    return None
