import asyncio
import os
import signal
import subprocess
import sys

import pytest

from odradek.base.process.child_process import ChildProcess, describe_exit

PARENT = """
import os, sys, time
from odradek.base.process.child_process import ChildProcess, exit_immediately, on_parent_exit

def child():
    on_parent_exit(exit_immediately)
    os.write(1, b"running\\n")
    time.sleep(120)

def fail():
    sys.stderr = open(os.devnull, "w")
    raise ValueError

def start(way, main):
    if way == "execute":
        return ChildProcess.execute([sys.executable, __file__, main.__name__])
    return ChildProcess.fork(main) if way == "fork" else ChildProcess.from_fork_server(main, name="child")

if __name__ == "__main__":
    if sys.argv[1] in globals():
        globals()[sys.argv[1]]()
    print(start(sys.argv[1], fail).finish(60), flush=True)
    children = [start(sys.argv[1], child) for _ in range(2)]
    time.sleep(120)
"""


@pytest.mark.parametrize("way", ["execute", "fork", "fork server"])
def test_children_exit_when_their_parent_is_killed(tmp_path, way):
    (tmp_path / "parent.py").write_text(PARENT)
    with subprocess.Popen([sys.executable, tmp_path / "parent.py", way], stdout=subprocess.PIPE) as parent:
        lines = [parent.stdout.readline() for _ in range(3)]
        parent.kill()
        # The output ends when the last process that holds it has exited.
        assert parent.communicate(timeout=60)[0] == b""
    assert lines == [b"1\n", b"running\n", b"running\n"]


def test_finish_kills_a_child_that_ignores_sigterm_and_leaks_no_descriptor():
    before = len(os.listdir("/dev/fd"))
    child = ChildProcess.execute(["sh", "-c", "trap '' TERM; echo; read line"], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    child.stdout.readline()
    child.terminate()
    assert child.finish(0.05) == -signal.SIGKILL
    with pytest.raises(FileNotFoundError):
        ChildProcess.execute(["/no/such/program"])
    assert len(os.listdir("/dev/fd")) <= before


def test_finish_waits_for_a_child_that_exits_in_time():
    child = ChildProcess.execute(["sh", "-c", "read code; exit $code"], stdin=subprocess.PIPE)
    assert child.write(b"7\n")
    assert asyncio.run(child.finished(60)) == 7
    child.kill()
    assert child.finish() == 7


def test_cancelled_wait_kills_the_child():
    child = ChildProcess.execute(["sleep", "120"])
    with pytest.raises(TimeoutError):
        asyncio.run(asyncio.wait_for(child.finished(120), 0.05))
    assert child.poll() == -signal.SIGKILL


def test_exit_is_described_by_code_or_signal():
    assert list(map(describe_exit, (3, -9, -40))) == ["exited with code 3", "was killed by SIGKILL", "was killed by signal 40"]
