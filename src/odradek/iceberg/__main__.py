"""Starts `odradek.iceberg.process`. Its start consists mostly of imports."""

import sys

from odradek.base.importing import without_collector

if __name__ == "__main__":
    with without_collector(is_for_good=True):
        from odradek.iceberg.process import main
    sys.exit(main())
