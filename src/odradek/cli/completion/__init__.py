"""`odradek completion`: shell completion of commands, topics and groups for bash, zsh and fish."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "teach bash, zsh or fish commands, topics and groups",
    "odradek.cli.completion.script",
    examples=("odradek completion bash", "odradek completion fish > odradek.fish"),
)
