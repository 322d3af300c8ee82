"""`odradek completion bash|zsh|fish`: prints a shell's completion script for commands, options, topics and groups.

The script contains no candidates. On each Tab it passes the line to `odradek completion SHELL -- WORDS`, which prints them.
"""

from __future__ import annotations

import argparse
import sys
from typing import Final

from odradek.cli.completion.words import FILES, Candidate, candidates
from odradek.cli.problems import ExitCode

BASH: Final = r"""
_odradek() {
    local found
    COMPREPLY=()
    # The line and not the words: bash takes 127.0.0.1:9092 for three of them.
    found=$(odradek completion bash -- "${COMP_LINE:0:COMP_POINT}" 2>/dev/null) || return
    if [ "$found" = "<files>" ]; then
        compopt -o default 2>/dev/null
        return
    fi
    local IFS=$'\n'
    COMPREPLY=($found)
}
complete -F _odradek odradek
"""
ZSH: Final = r"""#compdef odradek
_odradek() {
    local found
    found=$(odradek completion zsh -- "${(@Q)words[1,CURRENT]}" 2>/dev/null) || return 1
    [[ -z $found ]] && return 1
    if [[ $found == "<files>" ]]; then
        _files
        return
    fi
    local -a lines
    lines=("${(@f)found}")
    _describe odradek lines
}
if [[ ${funcstack[1]} == _odradek ]]; then
    _odradek "$@"
else
    compdef _odradek odradek
fi
"""
FISH: Final = r"""
function __odradek_complete
    set -l found (odradek completion fish -- (commandline -opc) (commandline -ct) 2>/dev/null)
    if test "$found" = "<files>"
        __fish_complete_path (commandline -ct)
    else
        printf '%s\n' $found
    end
end
complete -c odradek -f -a '(__odradek_complete)'
"""
SCRIPTS: Final = {"bash": BASH, "zsh": ZSH, "fish": FISH}
_HOW: Final = {
    "bash": 'put this into ~/.bashrc: eval "$(odradek completion bash)"',
    "zsh": 'put this into ~/.zshrc, after compinit: eval "$(odradek completion zsh)"',
    "fish": "odradek completion fish > ~/.config/fish/completions/odradek.fish",
}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.usage = "%(prog)s bash|zsh|fish"
    parser.add_argument("shell", choices=tuple(SCRIPTS), metavar="SHELL", help="bash, zsh or fish")
    parser.add_argument("words", nargs="*", help=argparse.SUPPRESS)


def run(options: argparse.Namespace) -> int:
    if not options.words:
        print(SCRIPTS[options.shell].lstrip("\n"), end="")
        if sys.stdout.isatty():
            print(_HOW[options.shell], file=sys.stderr)
        return ExitCode.DONE
    words = _words_of_line(options.words[0]) if options.shell == "bash" else options.words
    found = candidates(words[1:])
    if found is FILES:
        print("<files>")
        return ExitCode.DONE
    for candidate in found:
        print(_line(options.shell, words[-1], candidate))
    return ExitCode.DONE


def _words_of_line(line: str) -> list[str]:
    """Split a partly typed line into words. The last word may be empty or have an unclosed quote."""
    import shlex

    for end in ("", "'", '"'):
        try:
            words = shlex.split(line + end)
        except ValueError:
            continue
        return [*words, ""] if not end and line[-1:].isspace() else words
    return line.split(" ")


def _line(shell: str, typed: str, candidate: Candidate) -> str:
    if shell == "bash":
        # bash replaces only the text after the last `=` or `:`.
        kept = max(typed.rfind("="), typed.rfind(":")) + 1
        return candidate.text[kept:]
    if shell == "zsh":
        text = candidate.text.replace("\\", "\\\\").replace(":", "\\:")
        return f"{text}:{candidate.summary}" if candidate.summary else text
    return f"{candidate.text}\t{candidate.summary}"
