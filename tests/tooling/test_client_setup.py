import re
import subprocess
import sys
from pathlib import Path

PROJECT = Path(__file__).resolve().parents[2]


def test_client_setup_needs_only_the_standard_library():
    """CI runs it with the system's Python, while the project is still being installed."""
    imports = re.findall(r"from tests\S+ import [\w, ]+", (PROJECT / "tests/system/conformance/setup").read_text())
    assert imports

    # The script puts the sources on the path, because they have the Kafka version.
    program = "\n".join(["import sys", "sys.path.insert(0, 'src')", *imports])
    subprocess.run([sys.executable, "-E", "-S", "-c", program], cwd=PROJECT, check=True)
