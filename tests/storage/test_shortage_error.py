"""A directory that is out of disk space must not keep the file of the failed write open."""

import weakref

from odradek.storage.directories.log_directory import LogDirectory
from odradek.storage.files.memory_filesystem import MemoryFileSystem


def test_directory_keeps_no_reference_to_the_error():
    class NoSpace(OSError):
        pass

    directory = LogDirectory(MemoryFileSystem(), "/data", None, None)
    error = NoSpace()
    reference = weakref.ref(error)

    directory.note_shortage(error, 0)
    del error

    assert reference() is None
    assert not directory.has_room(0)
