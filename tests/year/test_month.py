import subprocess
import sys

import pytest

from tests.sampling import random_seed
from tests.year.__main__ import missing_requirement
from tools.check_release import PROJECT

TIMEOUT_S = 1_100


@pytest.mark.timeout(TIMEOUT_S + 100)
def test_month_with_one_event_of_each_kind_is_clean():
    if reason := missing_requirement():
        pytest.skip(reason)
    command = [sys.executable, "-m", "tests.year", "--weeks=4", "--secure", f"--seed={random_seed()}"]

    with subprocess.Popen(command, cwd=PROJECT) as run:
        try:
            assert run.wait(TIMEOUT_S) == 0
        finally:
            # Unlike a kill, this lets the run stop its processes and unmount its disk.
            run.terminate()
