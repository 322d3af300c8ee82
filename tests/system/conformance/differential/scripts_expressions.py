"""What regular expressions are and what they match, as RE2J has it, by which Apache Kafka reads those of members and of tools.

Both go through the same reading; that of ListTransactions is the one that answers at once.
"""

import time
from collections.abc import Set
from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.protocol.message import Message
from odradek.protocol.messages.list_transactions import ListTransactionsRequest, ListTransactionsResponse
from tests.support.polling import Deadline
from tests.system.conformance.differential.scripts import coordinated_script
from tests.system.conformance.differential.transaction_requests import await_transaction_coordinator, init
from tests.system.conformance.differential.wire import Exchange

BEGINNING: Final = (ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, ErrorCode.COORDINATOR_NOT_AVAILABLE, ErrorCode.NOT_COORDINATOR)

NAMES: Final = (
    "a", "A", "aa", "ab", "abc", "a.b", "a-b", "a_b", "a b", "1", "12", "x1", "_", "-", ".", "é", "orders", "Orders", "orders.eu", "a" * 99,
)  # fmt: skip

# One thing each: escapes, classes, groups, flags, repetitions, and what is none of these.
EXPRESSIONS: Final = (
    r"\C", r"\C+", r"a\Cb", '(a{500}){3}', '(a{500}){2}', '(a{1000}){10}', 'a{1000}', 'a{1001}', '((a{100}){10}){10}',
    '(((a{10}){10}){10}){10}', 'a{2,1}', 'a{,2}', 'a{2,}', 'a**', 'a*+', 'a*?', 'a+?', 'a??', 'a{2}{3}', 'a{2}*', '(a*)*', '(a*)+',
    '(a|b)*', '*a', '+a', '?a', '(a', 'a)', '[a', 'a]', '[]a]', '[^]a]', '[a-]', '[-a]', '[z-a]', r"[a-\d]", '[[:alpha:]]+',
    '[[:word:]]+', '[[:foo:]]', '[[:^alpha:]]+', '[:alpha:]', r"\d+", r"\D", r"\w+", r"\W", r"\s", r"\S+", r"\h", r"\v", r"\p{L}+",
    r"\p{Lu}\w*", r"\pL+", r"\p{Greek}", r"\p{Latin}+", r"\p{Foo}", r"\p{IsL}", r"\PL", r"\p{^L}", r"\p{Any}+", r"\p{L", r"\p",
    r"\A\w+\z", r"\Aorders\Z", r"\z", r"\Z", r"\bfoo", r"\borders\b", r"\Borders", '^orders$', '$', '^', '()', '|', 'a|', '|a', '||',
    '(|a)*', '(?:a|b)+', '(?i)orders', '(?i:orders)', '(?i)ORDERS.*', '(?-i)orders', '(?s).*', '(?m)^orders$', '(?U)a+', '(?x)a b',
    '(?P<name>a)', '(?<name>a)', '(?P<name>a)(?P<name>b)', '(?<n>a)(?P<n>b)', '(?P<n-a>a)', '(?P<>a)', '(?P=name)', '(?P>name)',
    "(?'name'a)", '(?=a)', '(?!a)', '(?<=a)', '(?<!a)', '(?>a)', '(?#comment)a', '(?', '(?i', '(?i)(?s)', '(?ii)a', '(?--i)a', '(?i-)a',
    '(?-)a', '(?)a', r"(a)\1", r"\1", r"\0", r"\01", r"\12", r"\123", r"\x61", r"\x{61}", r"\x{110000}", r"\x{}", r"\x6", r"\xg",
    r"\u0061", r"\a", r"\b", r"\e", r"\f", r"\n", r"\t", r"\r", r"\cA", r"\Qa.b\E", r"\Qa.b", r"\Qa", r"\Q\E", r"a\Q\E*", r"\Qab\E+",
    r"\E", r"\E*", r"a\E", '\\', 'a\\', r"\_", r"\-", r"\.", r"\/", '\\"', r"\<", r"\>", r"\@", r"\#", r"\!", r"\%", r"\&", r"\,", r"\:",
    r"\;", r"\=", r"\`", r"\'", r"\~", r"\ ", r"\k", r"\K", r"\G", r"\X", r"\R", r"\N", r"\H", r"\V", r"\y", r"\q", r"[\d]", r"[\D]+",
    r"[\w-]+", r"[\w-a]+", r"[\b]", r"[\Q]", r"[a\]", r"[\E]", r"[\pL]+", r"[^\pL]+", r"[\p{Foo}]", '[a&&b]', '[a-z&&[b]]', '[]', '[^]',
    '[[]', '[]]', '{', 'a{', 'a{1', 'a{1,', 'a{a}', '{1}', '}', 'a}', 'a{01}', 'a{0}', 'a{0,0}b', 'a{-1}', 'a{1,2}{3,4}', 'a{1,2}?',
    'a{1}+', 'a{1}??', 'x*{2}', '(a{1000}b?){2}', '(.{249}){4}', '(.{249}){5}', '.{1,249}', '(x+x+)+y', '(a?){30}a{30}', '(?i)ſ', '(?i)K',
    'é', '[é]', 'a\n', 'a.*b', '.', '.+', '[^a]', '[^a]+', '(?i)[a-c]+', r"(?i)\p{Lu}+", r"\pN+", r"\p{Nd}+", '[[:digit:]]',
    '[[:ascii:]]+', '[[:blank:]]', '[[:xdigit:]]+', '[[.a.]]', '[[=a=]]',
    '(((((((((((((((((((((((((((((((((((((((((a)))))))))))))))))))))))))))))))))))))))))', r"orders\.(eu|us)\.\d", '^(?!__).*', '.*-eu$',
    'orders.*|a',

)  # fmt: skip


@coordinated_script
def expressions_match_what_re2j_matches(exchange: Exchange) -> None:
    await_transaction_coordinator(exchange)
    for name in NAMES:
        _response_of(exchange, init(name), 4)
    for expression in EXPRESSIONS:
        response = _response_of(exchange, ListTransactionsRequest(duration_filter=-1, transactional_id_pattern=expression), 2)
        assert isinstance(response, ListTransactionsResponse)
        matched = {state.transactional_id for state in response.transaction_states}
        outcome = f"error {response.error_code}" if response.error_code else matched_names(matched)
        exchange.transcript.append(f"{expression!r}: {outcome}")


def matched_names(matched: Set[str]) -> str:
    """Which of `NAMES` are among those that an expression matched."""
    return ", ".join([name if len(name) < 99 else "a long one" for name in NAMES if name in matched])


def _response_of(exchange: Exchange, request: Message, version: int) -> Message:
    """The response of a coordinator that has begun with all its partitions."""
    deadline = Deadline()
    while True:
        response = exchange.quietly(request, version)
        if response.error_code not in BEGINNING or not deadline.is_ahead:  # type: ignore[attr-defined]
            return response
        time.sleep(0.05)
