"""Writes the collation table that `odradek.sql.language.collations.glibc` bundles, from this system's definition of en_US.

    python -m tools.generate_collation_table

The weights are those of ISO 14651, as the GNU C Library publishes them without a claim of copyright.
It needs `localedef` and the sources of the locales, of glibc 2.28 or later. Views store keys from this table, so it must not change.
"""

import lzma
import subprocess
import tempfile
from pathlib import Path

import msgspec

from odradek.sql.language.collations import glibc
from odradek.sql.language.collations.glibc_files import read_table


def main() -> None:
    with tempfile.TemporaryDirectory() as folder:
        subprocess.run(["localedef", "--inputfile=en_US", "--charmap=UTF-8", f"{folder}/locale"], check=True)
        table = read_table(Path(folder, "locale", "LC_COLLATE").read_bytes())
    Path(glibc.__file__).with_name(glibc.BUNDLED_FILE).write_bytes(lzma.compress(msgspec.json.encode(table)))


if __name__ == "__main__":
    main()
