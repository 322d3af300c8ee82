"""`make docs` builds a searchable site. The build is strict, so it fails on a broken link or anchor."""

import json
import subprocess
import sys
from pathlib import Path


def test_site_builds_and_indexes_pages_from_inside_and_outside_docs(tmp_path):
    subprocess.run([sys.executable, "-m", "tools.build_site", tmp_path], cwd=Path(__file__).parents[2], check=True)

    indexed = {entry["location"] for entry in json.loads((tmp_path / "search.json").read_text())["items"]}
    assert {"pipeline.html#export-to-parquet", "connectors/jdbc-sink.html", "project/CHANGELOG.html"} <= indexed
