"""The directory lock excludes Apache Kafka and earlier releases, whichever comes first."""

import subprocess
import sys

import pytest

from tests.support.other_systems import imitating

OPEN = "import fcntl, sys; file = open(sys.argv[1], 'a'); mode = fcntl.LOCK_EX | fcntl.LOCK_NB"
LOCKS = {
    "kafka": f"{OPEN}; fcntl.lockf(file, mode)",
    "release": f"{OPEN}; fcntl.flock(file, mode); fcntl.lockf(file, mode)",
    # Closing another descriptor of the file would release a POSIX lock.
    "ours": f"{OPEN}; from odradek.storage.files.filesystem import RealFileSystem as F; assert F().lock(file.name); file.close()",
}
PAIRS = [("ours", "ours"), ("ours", "kafka"), ("kafka", "ours")]


@pytest.mark.skipif(sys.platform != "linux", reason="earlier releases run only on Linux")
@pytest.mark.parametrize(
    ("system", "first", "second"),
    [("macos", *pair) for pair in PAIRS] + [("linux", *pair) for pair in [*PAIRS, ("ours", "release"), ("release", "ours")]],
)
def test_second_process_gets_the_lock_only_after_the_first_has_exited(tmp_path, system, first, second):
    def start(owner):
        command = [sys.executable, "-c", f"{LOCKS[owner]}; print('locked', flush=True); sys.stdin.read()", tmp_path / ".lock"]
        environment = None if system == "linux" else imitating(system)
        return subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    with start(first) as holder:
        assert holder.stdout.readline() == b"locked\n"
        assert start(second).communicate()[0] == b""
    assert start(second).communicate()[0] == b"locked\n"
