"""An in-memory node deletes a topic's directory in one thread while it creates files in another."""

import pytest

from odradek.storage.files.memory_filesystem import MemoryFileSystem


@pytest.mark.parametrize("change", [lambda files: files.remove_tree("/old"), lambda files: files.rename("/old", "/moved")])
def test_file_that_is_created_during_a_change_of_another_directory_stays(change):
    files = MemoryFileSystem()

    class InterruptingPath(str):
        def startswith(self, prefix):
            files.write_bytes("/new/log", b"record", sync=False)
            return super().startswith(prefix)

    files.make_directories("/old")
    files.make_directories("/new")
    files.write_bytes(InterruptingPath("/old/log"), b"", sync=False)
    files.unlink("/new/log")
    change(files)
    assert (files.exists("/old/log"), files.read_bytes("/new/log")) == (False, b"record")
