"""The order in which parallel workers get the test files, chosen to keep every core busy until the end.

Some folders only compute, others mostly wait for timers, and others start many processes. In alphabetical order, the machine would be
overloaded and idle in turn, so the folders are mixed. The longest files start early, and those of the quick selection fill the end.
"""

import zlib
from functools import cache

from tests.tiers import QUICK_SELECTION

# Prefixes of the files that take over a minute in CI. build/junit.xml has the durations.
LONG_FILES = (
    "tests/access/test_rest_and_console.py",
    "tests/access/test_sql_acls.py",
    "tests/benchmarks/test_instructions.py",
    "tests/cli/apply/",
    "tests/connect/cdc/test_cdc_",
    "tests/connect/copies/statement/",
    "tests/connect/cdc/repair/test_topic_repair.py",
    "tests/connect/sinks/statement/",
    "tests/console/test_flow_page.py",
    "tests/console/test_pages.py",
    "tests/docs/test_first_run.py",
    "tests/docs/test_pipeline_page.py",
    "tests/soak/",
    "tests/sql/runtime/databases/test_real_databases.py",
    "tests/sql/serving/sessions/test_materialized_views.py",
    "tests/sql/serving/sessions/test_query_defaults.py",
    "tests/sql/serving/subscriptions/test_histories.py",
    "tests/sql/standard/test_generated_pipelines.py",
    "tests/system/backup/",
    "tests/system/default_programs/",
    "tests/system/deployment/",
    "tests/system/hosts/test_sample.py",
    "tests/system/integration/cluster/test_copied_folders.py",
    "tests/system/integration/fleets/",
    "tests/system/integration/test_churn.py",
    "tests/system/integration/test_engine_recipes.py",
    "tests/system/integration/test_pipeline_kills.py",
    "tests/system/integration/test_recipes.py",
    "tests/system/interop/",
    "tests/system/simulation/test_clusters.py",
    "tests/system/standby/",
    "tests/system/streams/test_processes.py",
    "tests/tooling/test_distribution.py",
    "tests/tooling/test_exit_codes.py",
    "tests/tooling/test_install.py",
    "tests/tooling/test_make_run.py",
    "tests/tooling/test_last_release.py",
    "tests/year/test_month.py",
)


@cache
def position(path: str) -> float:
    """A sort key that depends only on the path, so every worker and every run computes the same order."""
    if QUICK_SELECTION.has(path):
        return 1.0
    fraction = zlib.crc32(path.encode()) / 2**32
    return fraction / 2 if path.startswith(LONG_FILES) else fraction
