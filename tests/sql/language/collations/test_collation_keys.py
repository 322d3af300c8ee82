"""The choice of an implementation for a described collation, and its keys."""

from hashlib import sha256
from itertools import pairwise

import pytest

from odradek.changes.catalog import CatalogCollation
from odradek.changes.collations.samples import sample_texts
from odradek.changes.source_types import described_collations, with_descriptions
from odradek.sql.language.collations import icu
from odradek.sql.language.collations.glibc import bundled_keys
from odradek.sql.language.collations.known import locale_order, remember, weight_keys
from odradek.sql.language.collations.matching import match_order
from odradek.sql.language.database_types.collations import merged_collation
from odradek.sql.language.functions.source.described_collations import deterministic_key, prepare_keys
from tests.sql.language.collations.descriptions import locale, sorted_samples, weights

ID = "0123456789abcdef"


def named(description):
    return f"{description.name}#{remember(description)}"


def digest(texts):
    return sha256("\0".join(texts).encode()).hexdigest()[:16]


def test_samples_and_stored_keys_never_change():
    assert digest(sample_texts()) == "460d34e490871475"
    assert digest(bundled_keys().keys(sample_texts())) == "88107ac0083289c2"


def test_english_sorts_without_an_installed_locale(monkeypatch, tmp_path):
    monkeypatch.setenv("LOCPATH", str(tmp_path))
    collation = named(locale("zz_ZZ.utf8", bundled_keys().key))
    words = ["10", "9", "a b", "ab", "Ab", "äb", "b", "стіл", "つくえ"]
    assert sorted(set(words), key=lambda word: deterministic_key(collation, word)) == words


def test_locale_with_another_order_is_an_error_with_the_remedy():
    collation = named(locale("zz_ZZ.utf8", str))
    with pytest.raises(ValueError, match=r'Install the locale zz_ZZ.utf8 on each SQL server.*COLLATE "C"'):
        locale_order(collation)


@pytest.mark.parametrize(
    ("description", "reason"),
    [
        (CatalogCollation("x", problem="the database's encoding is not UTF8"), "encoding is not UTF8"),
        (CatalogCollation("x", order="AAAA"), "its description is invalid"),
        (locale("..", str), "has no locale with the same order"),
    ],
)
def test_unusable_description_is_an_error(description, reason):
    with pytest.raises(ValueError, match=reason):
        locale_order(named(description))


def test_duckdb_provides_the_keys_without_a_library_of_icu(monkeypatch):
    monkeypatch.setattr(icu, "_libraries", list)
    collation = named(locale("sv-x-icu", icu.DuckDbKeys("sv").key, "aAzZåäö"))
    words = ["", "a", "A", "z", "å", "ä", "ö"]
    prepare_keys(collation, words[::2])
    assert sorted(set(words), key=lambda word: deterministic_key(collation, word)) == words


def test_only_the_characters_that_another_icu_version_has_moved_are_errors():
    key = icu.DuckDbKeys("en").key
    moved = named(locale("en-x-icu", lambda text: key(text.replace("€", "zz")), "abyz€$£"))
    assert deterministic_key(moved, "$a") < deterministic_key(moved, "b")
    with pytest.raises(ValueError, match=r"U\+20AC differently .* Install the database's version of the ICU library"):
        deterministic_key(moved, "5 €")


def test_variant_that_is_a_separate_letter_in_the_source_differs_although_its_position_is_equal():
    keys = bundled_keys()
    spanish = sorted_samples(lambda text: keys.key(text.replace("ñ", "nzz")), "mnño")
    assert spanish.characters == list("mnño")
    assert match_order(keys, spanish).differing == {"ñ"}


def test_padded_text_sorts_as_if_endless_spaces_followed():
    keys = weight_keys(named(weights("x_ci", {"\t": "01", " ": "02", "a": "03", "A": "03", "b": "04"}, pads=True)))
    words = ["a\t", "a \t", "a", "a  b", "a b", "ab"]
    assert all(keys.key(first) < keys.key(second) for first, second in pairwise(words))
    assert keys.key("a") == keys.key("A  ") != keys.key("a€")


def test_full_width_percent_sign_matches_the_percent_sign_but_is_not_a_wildcard():
    keys = weight_keys(named(weights("x_ci", {" ": "02"}, like_classes=["%\uff05", "Aa"])))
    assert keys.like_key("a\uff05") == "A%"
    assert keys.like_pattern("a\uff05%!_\\", "!") == "A\\%%\\_\\\\"


def test_only_collations_that_are_not_built_in_are_described():
    types = {
        "": "en_US.utf8/C.utf8",
        "a": "text collate C",
        "b": "mysql text collate utf8mb4_general_ci",
        "c": 'mysql enum("x") collate utf8mb4_0900_ai_ci',
        "d": "nondeterministic text collate unknown/und-x-icu",
        "e": "uuid",
    }
    assert described_collations(types) == {"en_US.utf8", "utf8mb4_0900_ai_ci"}
    described = with_descriptions("database en/tr;char(3) collate en/tr[]", {"en": ID})
    assert described == with_descriptions(described, {"en": ID}) == f"database en#{ID}/tr;char(3) collate en#{ID}/tr[]"


def test_text_of_two_locales_has_no_order():
    assert "#" not in merged_collation(f"en_US.utf8#{ID}", f"sv_SE.utf8#{ID}") + merged_collation("C", f"en_US.utf8#{ID}")
    assert merged_collation("en_US.utf8", f"en_US.utf8#{ID}").startswith(f"en_US.utf8#{ID}")
