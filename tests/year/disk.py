"""A file system that a run can really fill. Only root may mount it."""

import os
import subprocess
from contextlib import contextmanager

SIZE = "1g"


@contextmanager
def mounted(path):
    path.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={SIZE}", "odradek-year", path], check=True)
    try:
        yield path
    finally:
        subprocess.run(["umount", "--lazy", path], check=True)


@contextmanager
def filled(path):
    """Take all free space, as another program would."""
    filler = path / "filler"
    with filler.open("wb", buffering=0) as file:
        while True:
            status = os.statvfs(path)
            if status.f_bavail == 0:
                break
            try:
                os.posix_fallocate(file.fileno(), filler.stat().st_size, max(status.f_bavail // 2, 1) * status.f_frsize)
            except OSError:
                break
    try:
        yield
    finally:
        filler.unlink()
