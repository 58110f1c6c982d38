"""A regular expression has Python's meaning, or is refused."""

import contextlib
import re
import sqlite3

import pytest
import sqlalchemy as sa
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


people = sa.Table(
    "people",
    sa.MetaData(),
    sa.Column("name", sa.Text),
    sa.Column("regexp", sa.Text),
    sa.CheckConstraint(r"name REGEXP '^\w'"),
)


@pytest.fixture
def connection(db, url):
    engine = sa.create_engine(url)
    with engine.begin() as connection:
        people.create(connection)
        connection.execute(people.insert(), [{"name": "José"}, {"name": "É b"}])
        yield connection
    engine.dispose()


def test_sqlalchemy_deletes_only_what_python_would(connection):
    connection.execute(people.delete().where(~people.c.name.regexp_match(r"^\w+$")))
    assert connection.execute(people.select()).all() == [("José", None)]


def test_sqlalchemy_refuses_a_pattern_from_a_column(connection):
    with pytest.raises(sa.exc.NotSupportedError, match="compute it in Python"):
        connection.execute(people.delete().where(people.c.name.regexp_match(people.c.regexp)))


def test_a_check_that_is_reflected_and_created_again_keeps_its_meaning(connection):
    copy = sa.Table("people", sa.MetaData(), autoload_with=connection)
    copy.drop(connection)
    copy.create(connection)
    connection.execute(copy.insert(), {"name": "Éva"})
    with pytest.raises(sa.exc.IntegrityError):
        connection.execute(copy.insert(), {"name": "-"})


@pytest.mark.filterwarnings("ignore:Python cannot run")
@pytest.mark.parametrize(
    ("sql", "parameters"),
    [
        ("SELECT ?2, 'é' REGEXP ?1, ?1, ? AS regexp", [r"\w", 2, 3]),
        (
            "SELECT :a, regexp(:a, 'é'), 'É' NOT REGEXP ('(?i)' || (:b)) AND 1",
            {"a": r"\W", "b": "é"},
        ),
        ("SELECT regexp, NOT regexp FROM (SELECT 'é''' REGEXP'\\w''' /* ? */ AS regexp)", []),
    ],
)
def test_a_registered_search_has_the_results_of_sqlite3(db, sql, parameters):
    with contextlib.closing(sqlite3.connect(":memory:")) as expected:
        for one in db, expected:
            one.create_function("regexp", 2, lambda *pair: bool(re.search(*pair)))
        assert (
            db.execute(sql, parameters).fetchall() == expected.execute(sql, parameters).fetchall()
        )


def test_a_registered_function_that_is_no_search_is_refused(db):
    db.create_function("regexp", 2, lambda *pair: bool(re.match(*pair)))
    with pytest.raises(sqlite3.OperationalError, match="Python cannot run on the server"):
        db.execute("DELETE FROM t WHERE v REGEXP 'a'")
