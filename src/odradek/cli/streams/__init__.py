"""`odradek streams`: runs and inspects stream processing applications."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "run and inspect stream processing applications",
    verbs={
        "run": Entry(
            "run an application until stopped",
            "odradek.cli.streams.run",
            examples=("odradek streams run word_count.py", "odradek streams run word_count.py --listen 8090 --set num.stream.threads=2"),
        ),
        "describe": Entry(
            "print the topology as text, Mermaid or SVG",
            "odradek.cli.streams.describe",
            examples=("odradek streams describe word_count.py", "odradek streams describe word_count.py -o mermaid"),
        ),
        "query": Entry(
            "read a state store of a running application",
            "odradek.cli.streams.query",
            examples=("odradek streams query word-counts kafka", "odradek streams query word-counts --prefix ka -o json"),
        ),
        "check": Entry(
            "compare a program with its deployed state",
            "odradek.cli.streams.check",
            examples=("odradek streams check word_count.py", "odradek streams check word_count.py --strict -o json"),
        ),
        "rebuild": Entry(
            "compute an application's state again from its input",
            "odradek.cli.streams.rebuild",
            examples=("odradek streams rebuild word_count.py --dry-run", "odradek streams rebuild word_count.py --yes"),
        ),
        "reset": Entry(
            "delete an application's state and rewind its input",
            "odradek.cli.streams.reset",
            examples=("odradek streams reset word_count.py --dry-run", "odradek streams reset word_count.py --to 2h --yes"),
        ),
    },
)
