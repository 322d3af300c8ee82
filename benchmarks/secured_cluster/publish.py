"""Writes the results of `benchmarks.secured_cluster` to docs/performance.md, the README's headlines and docs/reference/sizing.md.

    python -m benchmarks.secured_cluster.publish FILE [--print]

A failed load is published as failed, and a figure in doubt with its mark. A trial or an incomplete run is rejected.
"""

from __future__ import annotations

import argparse
import sys
from pathlib import Path
from typing import Final

from benchmarks.brokers.odradek_install import CHECKOUT, NotMeasurable
from benchmarks.report.headlines import with_headlines
from benchmarks.report.page import with_sections
from benchmarks.secured_cluster import tables
from benchmarks.secured_cluster.loads import LOADS
from benchmarks.secured_cluster.results import Results, read_results

SECTION: Final = "secured-cluster"
PERFORMANCE_PAGE: Final = "docs/performance.md"
SIZING_PAGE: Final = "docs/reference/sizing.md"
README: Final = "README.md"


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="benchmarks.secured_cluster.publish", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("file", type=Path, help="the --json file of a run")
    parser.add_argument("--print", action="store_true", help="only print the tables, also those of a trial or an incomplete run")
    options = parser.parse_args()
    try:
        results = read_results(options.file)
        print(f"{tables.performance_section(results)}\n\n{tables.sizing_section(results)}\n")
        if not options.print:
            print(f"Wrote {', '.join(publish(results, CHECKOUT))}.")
    except (NotMeasurable, OSError) as reason:
        print(f"error: {reason}", file=sys.stderr)
        return 2
    return 0


def publish(results: Results, checkout: Path) -> list[str]:
    """Returns the pages that were written. The sizing page is among them if it has the section's marker.

    Raises:
        NotMeasurable: the results must not be published.
    """
    if results.is_trial:
        raise NotMeasurable("a run with --quick cannot be published")
    for product in tables.PRODUCT_NAMES:
        if missing := [load.name for load in LOADS if load.name not in results.measurements.get(product, {})]:
            raise NotMeasurable(f"{product} has no results for {','.join(missing)}; measure them with --update")
    performance, sizing, readme = ((checkout / page).read_text(encoding="utf-8") for page in (PERFORMANCE_PAGE, SIZING_PAGE, README))
    performance = with_sections(performance, {SECTION: tables.performance_section(results)})
    text_by_page = {PERFORMANCE_PAGE: performance, README: with_headlines(readme, performance)}
    if f"<!-- {SECTION} -->" in sizing:
        text_by_page[SIZING_PAGE] = with_sections(sizing, {SECTION: tables.sizing_section(results)})
    for page, text in text_by_page.items():
        (checkout / page).write_text(text, encoding="utf-8")
    return list(text_by_page)


if __name__ == "__main__":
    sys.exit(main())
