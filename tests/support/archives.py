"""Unpacks the archives that are stored with the tests."""

import tarfile


def unpack(archive, folder):
    with tarfile.open(archive) as opened:
        opened.extractall(folder)
