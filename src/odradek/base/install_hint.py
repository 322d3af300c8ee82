"""The command that adds an extra's libraries to the running installation.

Odradek is not on PyPI, so a hint must never install it by name. Naming the libraries themselves works however Odradek was installed (a
checkout, a git URL or a wheel), and does not compile it again.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Iterable


def install_command(*extras: str) -> str:
    """A shell command that installs the libraries of `extras` into the environment of this process."""
    from importlib import metadata
    from importlib.util import find_spec

    try:
        requirements = metadata.requires("odradek") or ()
    except metadata.PackageNotFoundError:
        requirements = ()
    return command_for(extras, requirements, sys.executable, has_pip=find_spec("pip") is not None)


def command_for(extras: Iterable[str], requirements: Iterable[str], python: str, *, has_pip: bool) -> str:
    """`requirements` are the distribution's `Requires-Dist` lines. An environment without pip is usually one of uv's."""
    import shlex

    wanted = sorted(extras)
    parts = (re.fullmatch(r"""(.*?)\s*;\s*extra == ["']([\w-]+)["']""", line) for line in requirements)
    libraries = list(dict.fromkeys(found[1] for found in parts if found and found[2] in wanted))
    installer = [python, "-m", "pip", "install"] if has_pip else ["uv", "pip", "install", "--python", python]
    if not libraries:
        return f"in the Odradek checkout, run {shlex.join([*installer, '.[' + ','.join(wanted) + ']'])}"
    return shlex.join([*installer, *libraries])
