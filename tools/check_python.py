"""Exits with the reason if Odradek cannot be installed with the Python that runs this file. Any Python from 3.6 can run it."""

import os
import shutil
import sys
import sysconfig

OLDEST = (3, 14)
NEWEST = (3, 15)
# lz4 has no wheel for later versions, so the install compiles it.
NEWEST_WITH_WHEELS = (3, 14)


def problem(version, *, is_free_threaded, can_compile):
    """Return what is wrong with a Python, or None."""
    name = "Python {}.{}".format(*version)
    if not OLDEST <= version <= NEWEST:
        return "{} is not supported; Odradek needs {}.{} or {}.{}".format(name, *OLDEST, *NEWEST)
    if is_free_threaded:
        return f"the free-threaded build of {name} is not supported"
    if version > NEWEST_WITH_WHEELS and not can_compile:
        return f"{name} needs a C compiler and Python's headers to install lz4 (Debian: gcc python3-dev)"
    return None


def has_compiler_and_headers():
    compiler = os.environ.get("CC") or sysconfig.get_config_var("CC") or "cc"
    header = os.path.join(sysconfig.get_path("include"), "Python.h")
    return shutil.which(compiler.split()[0]) is not None and os.path.exists(header)


if __name__ == "__main__":
    is_free_threaded = bool(sysconfig.get_config_var("Py_GIL_DISABLED"))
    sys.exit(problem(sys.version_info[:2], is_free_threaded=is_free_threaded, can_compile=has_compiler_and_headers()))
