"""`odradek completion`: shell completion of commands, topics and groups for bash, zsh and fish."""

from typing import Final

from odradek.cli.entry import Entry

COMMAND: Final = Entry(
    "print a completion script for bash, zsh or fish",
    "odradek.cli.completion.script",
    examples=("odradek completion bash", "odradek completion fish > odradek.fish"),
)
