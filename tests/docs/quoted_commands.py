"""Finds the `odradek ...` commands that pages and messages quote, and parses them with the commands' own parsers.

A quote may omit required arguments, and may have placeholders. Its subcommands, options, choices and number of arguments must be valid.
"""

import argparse
import ast
import re
import shlex
from functools import cache
from importlib import import_module

from odradek.cli.commands import COMMANDS
from odradek.cli.entry import Entry
from odradek.cli.kafka_scripts.common.script_options import OptionMistake
from odradek.cli.kafka_scripts.script import SCRIPTS

# Replaces what an f-string, a template or a shell inserts.
VALUE = "VALUE"
PLACEHOLDER = re.compile(r"[A-Z][A-Z_]*|.*(VALUE|\.\.\.|…|[*$]).*")
INSERTED = re.compile(r"\$\([^()]*\)|\{\{.*?\}\}|\{\w*\}|%s|<(?!code>)[\w-]+>")
INLINE = re.compile(r"(?:`|<code>)(?:[^`<\n]*\| |[A-Z_]+=\S+ )?odradek\s([^`]+?)(?:`|</code>)")
SHELL_LINE = re.compile(r"^(?:[ \t]*(?:\$ |sudo )?|[^`|\n]+(?:\||&&) )(?:[A-Z_]+=\S+ )*(?:\S*/bin/)?odradek (.+)", re.MULTILINE)
IN_SENTENCE = re.compile(r"(?:[:;]|\b(?:see|run|use|with|to|or)) odradek (?=([^`\n]+))")
# Where a sentence continues after a command that has no backticks.
SENTENCE_TAIL = re.compile(r"(?:(?<=\w)[,.]| (?:shows|makes|again|or))(?: .*)?$")
SHELL_OPERATORS = "|<>&;()"


def commands_in(text):
    """What follows `odradek` in a code span, at the start of a line, or in a remedy such as "run odradek doctor"."""
    text = INSERTED.sub(VALUE, text.replace("\\\n", " "))
    unquoted = SHELL_LINE.findall(text) + IN_SENTENCE.findall(text)
    return INLINE.findall(text) + [SENTENCE_TAIL.sub("", command) for command in unquoted]


def strings_of(node):
    """Every string of a syntax tree, including docstrings and f-strings."""
    if isinstance(node, ast.JoinedStr):
        yield "".join(part.value if isinstance(part, ast.Constant) else VALUE for part in node.values)
    elif isinstance(node, ast.Constant) and isinstance(node.value, str):
        yield node.value
    else:
        for child in ast.iter_child_nodes(node):
            yield from strings_of(child)


def problem_of(command):
    """Why the command line would reject `odradek COMMAND`, or None."""
    words = list(_words(command))
    entry = Entry("", verbs={**SCRIPTS, **COMMANDS})
    while entry.verbs:
        if not words or words[0] in ("--help", "-h", "--version") or PLACEHOLDER.fullmatch(words[0]):
            return None
        verb = entry.default_verb if entry.default_verb and words[0].startswith("-") else words.pop(0)
        entries = {name: one for own_name, one in entry.verbs.items() for name in (own_name, *one.aliases)}
        if verb not in entries:
            return f"no command {verb}"
        entry = entries[verb]
    problem = _argument_problem(entry, words)
    # A quote may end before the value of its last option.
    return problem if problem and _argument_problem(entry, [*words, VALUE]) else None


def _argument_problem(entry, words):
    try:
        if entry in SCRIPTS.values():
            import_module(entry.module).SCRIPT.options.read(words)
            return None
        _, unknown = _lenient_parser(entry.module).parse(words)
    except (OptionMistake, argparse.ArgumentError) as error:
        return str(error)
    except SystemExit as stop:
        # An option such as --example prints and exits.
        return f"exit code {stop.code}" if stop.code else None
    unknown = [word for word in unknown if not PLACEHOLDER.fullmatch(word.partition("=")[0])]
    return f"unrecognized: {' '.join(unknown)}" if unknown else None


def _words(command):
    lexer = shlex.shlex(re.sub(r"\[(-[^]]*)\]|\b2(?=>)", r"\1", command), posix=True, punctuation_chars=SHELL_OPERATORS)
    lexer.whitespace_split = True
    try:
        for word in lexer:
            if word and not word.strip(SHELL_OPERATORS):
                return
            yield word
    except ValueError:
        # A quoted argument continues on the next line.
        yield VALUE


class _Choices(list):
    def __contains__(self, word):
        return super().__contains__(word) or PLACEHOLDER.fullmatch(str(word)) is not None


class _RaisingParser(argparse.ArgumentParser):
    def parse(self, words):
        """As in `CommandParser`, options may interrupt a list of positional arguments."""
        if any(action.nargs in ("*", "+") for action in self._get_positional_actions()):
            return self.parse_known_intermixed_args(words)
        return self.parse_known_args(words)

    def error(self, message):
        raise argparse.ArgumentError(None, message)


@cache
def _lenient_parser(module):
    parser = _RaisingParser(add_help=False, allow_abbrev=False)
    parser.add_argument("-h", "--help", "--debug", action="store_true")
    import_module(module).add_arguments(parser)
    for group in parser._mutually_exclusive_groups:
        group.required = False
    for action in parser._actions:
        action.required = False
        # A type may translate a value before it is compared with the choices.
        action.choices = _Choices(action.choices) if action.choices and action.type is None else None
        action.type = None
    return parser
