import shutil
import sys

import pytest

from tests.sampling import random_seed
from tests.system.fuzz.c_modules import run_sanitized


@pytest.mark.skipif(sys.platform != "linux" or not shutil.which("gcc"), reason="the sanitizers need GCC on Linux")
def test_c_modules_equal_their_python_equivalents():
    assert run_sanitized(3_000, random_seed()) == 0
