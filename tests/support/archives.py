"""Unpacks the archives that are stored with the tests."""

import tarfile


def unpack(archive, folder):
    with tarfile.open(archive) as opened:
        # A data directory would otherwise count as moved from the machine that has recorded it.
        members = [member for member in opened if not member.name.endswith("/odradek-location")]
        opened.extractall(folder, members)
