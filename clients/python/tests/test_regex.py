"""A regular expression has Python's meaning, or is refused."""

import re
import sqlite3

import pytest
from hypothesis import given
from hypothesis import strategies as st

from stockadedb.regex import re2_pattern

SUBJECTS = ["", "tea", "a tee.", "teaé", "étea", "José", "a.b", "-a", "a -", "é\n", " ", "ab ab"]


def assert_same_matches(db, pattern, subjects):
    rows = ",".join(["(?)"] * len(subjects))
    sql = f"SELECT column1 REGEXP ? FROM (VALUES {rows})"
    found = [bool(one) for (one,) in db.execute(sql, [re2_pattern(pattern), *subjects])]
    assert found == [bool(re.search(pattern, one)) for one in subjects]


@pytest.mark.parametrize(
    "pattern",
    [r"\b(tea|tee)\b", r"(?i)\b(?:TEA|josé)s?\b", r"\b\w{3}\b", r".*\btea\b.*", r"\b-", r"a\b\s+t"],
)
def test_boundaries_of_words(db, pattern):
    assert_same_matches(db, pattern, SUBJECTS)


def test_repeats_beyond_the_limit_of_re2(db):
    # Python's own matcher would backtrack without end on a longer text.
    hosts = re2_pattern(r"^([a-z]{1,63}[.]?){1,20}$")
    for text, expected in {"a." * 20: 1, "a." * 21: 0, "a" * 1260: 1, "a" * 1261: 0, "": 0}.items():
        assert db.execute("SELECT ? REGEXP ?", [text, hosts]).fetchone() == (expected,)
    lengths = [999, 1000, 1199, 1200, 2000, 2100, 2101]
    for pattern in "^a{1200,2100}$", "^a{1200,}$", "^(a{600}){2}$":
        assert_same_matches(db, pattern, ["a" * length for length in lengths])


@pytest.mark.parametrize("pattern", [r"\b(a|-)", r"a.\b.", r"(a{200}){200}", r"(a)\1"])
def test_what_re2_cannot_express_is_refused(pattern):
    with pytest.raises(sqlite3.NotSupportedError, match="compute it in Python"):
        re2_pattern(pattern)


def test_random_patterns_match_as_in_python(db):
    atoms = st.sampled_from(["a", "é", "-", " ", ".", r"\w", r"\W", "(a|te)", "(a|-)", "(a|)"])
    parts = st.builds(str.__add__, atoms, st.sampled_from(["", "", "?", "*", "+"]))

    @given(st.lists(parts | st.sampled_from([r"\b", r"\b", "^", "$", "|"]), max_size=5))
    def check(parts):
        try:
            assert_same_matches(db, "".join(parts), SUBJECTS)
        except sqlite3.NotSupportedError as error:
            assert re.search(r"with \\[bB]", str(error))

    check()
