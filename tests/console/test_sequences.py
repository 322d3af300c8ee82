"""A sample of the generated browser sequences, and the sequences of the faults that they have shown. `make console-sequences` runs more."""

import pytest

from tests.console.sequences.plants import PLANTS
from tests.console.sequences.search import SHRINK_PATIENCE_S, Failure, described, generate, replay
from tests.console.sequences.servers import running_platform

pytestmark = pytest.mark.slow

PRODUCE = ("open", "produce"), ("type", "produce", "value", "tea")
KEPT = {
    "old search says its age": [("open", "search"), ("outside", "truncate")],
    "old subject says its age": [("open", "subject"), ("outside", "set level")],
    "catalog has the current plain views": [("open", "sql"), ("outside", "create view")],
    "deleted subject gets no level": [
        ("open", "subject"),
        ("dialog", "delete subject"),
        ("submit", "delete subject", "lost"),
        ("cancel",),
        ("dialog", "level"),
        ("submit", "level", "slow"),
    ],
    "restored form repeats no change": [*PRODUCE, ("submit", "produce", "slow"), ("reload",), ("submit", "produce", "once")],
    "text typed during a request is kept": [
        *PRODUCE,
        ("submit", "produce", "slow"),
        ("type", "produce", "value", "red  wine"),
        ("release",),
        ("open", "produce"),
    ],
}


@pytest.fixture(scope="module")
def platform(tmp_path_factory):
    with running_platform(tmp_path_factory.mktemp("home")) as platform:
        yield platform


@pytest.mark.parametrize("seed", [1, 4, 14])
def test_generated_sequence_is_clean(platform, seed):
    outcome = generate(platform, seed, 20)

    assert not isinstance(outcome, Failure), f"seed {seed}: {described(outcome)}"


@pytest.mark.parametrize("name", KEPT)
def test_kept_sequence_is_clean(platform, name):
    failure = replay(platform, KEPT[name], is_strict=True)

    assert failure is None, described(failure)


@pytest.mark.parametrize(
    ("plant", "seed", "invariant"),
    [
        ("refresh-changes-nothing", 8, "a page is current or says that it is not"),
        ("new-id-for-each-click", 4, "a second submission does nothing"),
    ],
)
def test_search_finds_a_planted_fault(platform, plant, seed, invariant):
    outcome = generate(platform, seed, 40, PLANTS[plant], SHRINK_PATIENCE_S)

    assert isinstance(outcome, Failure)
    assert outcome.violation.invariant == invariant
