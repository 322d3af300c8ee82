"""The last release's own tests of the public API pass with today's code. Each sample runs one part, which takes about a minute.

The parts have the files that need no third-party server. `python -m tools.check_release` runs all files.
"""

import subprocess
import sys

import pytest

from tools.check_release import LAST_RELEASE, PROJECT

# Prefixes of the files below `tests` as the release has them, so they do not change when a test moves.
PARTS = {
    "handlers-and-streams": "client/processing streams/test_ docs/test_streams_joins_page",
    "producer-and-consumer": """
        client/producer/test_blocking client/producer/test_interceptors client/producer/test_transaction_from
        client/consumer/test_positions client/consumer/test_default_warnings client/consumer/test_client_assignors
        client/test_blocking client/test_lifecycle client/test_other_libraries_habits client/test_public_names
        docs/test_client_page docs/test_consumer_page""",
    "serializers": """
        serde/test_accepted_schemas serde/test_connect_types serde/test_losses serde/test_row_models serde/test_silent_changes
        serde/test_with_ client/test_serializer_ docs/test_serializers_page docs/test_models_page""",
    "fixtures-and-queues": "testing/ client/share/test_share_consumer docs/test_queues_page",
    "services": """
        apply/test_api apply/test_folder_files connect/test_plugin connect/test_converters connect/test_dry_run
        sql/rest/test_remote_queries""",
}


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize("part", PARTS)
def test_public_tests_of_the_last_release_pass(part):
    if subprocess.run(["git", "cat-file", "-e", LAST_RELEASE], cwd=PROJECT, check=False).returncode != 0:
        pytest.skip("the checkout lacks the commit of the release")
    prefixes = [f"tests/{prefix}" for prefix in PARTS[part].split()]

    subprocess.run([sys.executable, "-m", "tools.check_release", LAST_RELEASE, *prefixes], cwd=PROJECT, check=True)
