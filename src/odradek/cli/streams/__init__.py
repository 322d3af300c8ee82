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
        "reset": Entry(
            "delete an application's state and rewind its input",
            "odradek.cli.streams.reset",
            examples=("odradek streams reset word_count.py --dry-run", "odradek streams reset word_count.py --to 2h --yes"),
        ),
    },
)
