"""Unpacks the archives that are stored with the tests."""

import tarfile


def unpack(archive, folder):
    with tarfile.open(archive) as opened:
        # Debian 12's Python 3.11.2 has no extraction filters.
        opened.extraction_filter = getattr(tarfile, "data_filter", None)
        opened.extractall(folder)
