"""Sends the same calls to `sqlite3` and to this module, and compares all that they show."""

import contextlib
import sqlite3
from concurrent.futures import ThreadPoolExecutor

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

import stockadedb

SCHEMA = """
    CREATE TABLE IF NOT EXISTS parent (id INTEGER PRIMARY KEY, v UNIQUE CHECK (v IS NOT 13));
    CREATE TABLE IF NOT EXISTS child (up REFERENCES parent ON DELETE CASCADE);
    DELETE FROM child; DELETE FROM parent;
"""

MODES = [{}, {"isolation_level": None}]
MODES += [{"autocommit": True}, {"autocommit": False}]

UPSERT = "INSERT INTO parent VALUES (?, ?) ON CONFLICT (id) DO UPDATE SET v = 7"

keys = st.integers(1, 3)
values = st.one_of(
    st.sampled_from(
        [None, True, 13, 2**63 - 1, -(2**63), 2**63, -0.0, float("nan"), b"", "\ud800"]
    ),
    keys,
    st.floats(allow_nan=False),
    st.text(max_size=5),
    st.binary(max_size=5).map(bytearray),
)


def execute(sql, *parameters):
    return st.tuples(st.just("execute"), st.just(sql), st.tuples(*parameters))


writes = st.one_of(
    execute("INSERT INTO parent (v) VALUES (?)", values),
    execute("/* ? */ insert into parent values (?2, ?1);", values, keys),
    execute("INSERT OR ROLLBACK INTO parent VALUES (?, ?)", keys, values),
    execute("INSERT OR IGNORE INTO parent VALUES (?, ?)", keys, values),
    execute(UPSERT, keys, values),
    execute("REPLACE INTO parent VALUES (?, ?) RETURNING id, v AS value", keys, values),
    execute("INSERT INTO child (up) VALUES (?)", keys),
    execute("UPDATE parent SET v = ? WHERE id >= ?", values, keys),
    execute("DELETE FROM parent WHERE id = ?", keys),
    execute("WITH one AS (SELECT ?) INSERT INTO parent (v) SELECT * FROM one", values),
    st.tuples(
        st.just("execute"),
        st.just("INSERT INTO parent VALUES (:id, coalesce(@v, :id))"),
        st.fixed_dictionaries({"id": keys}, optional={"v": values}),
    ),
    st.tuples(
        st.just("executemany"),
        st.just("INSERT INTO parent (v) VALUES (?)"),
        st.lists(st.tuples(values), max_size=3),
    ),
)
without_parameters = st.sampled_from(
    [
        *["BEGIN", "begin immediate transaction", "COMMIT", "END", "ROLLBACK"],
        *["SAVEPOINT a", 'SAVEPOINT "b"', "RELEASE A", "RELEASE SAVEPOINT b", "ROLLBACK TO [a]"],
        *["PRAGMA foreign_keys=OFF", "PRAGMA foreign_keys = 1", "PRAGMA foreign_keys"],
        *["SELECT * FROM parent", "", "-- nothing", "SELECT ?", "SELEC 1"],
        # Without AS, the name of the column is unspecified. SQLite would include the comment.
        "SELECT ';' AS v -- ;",
        *["INSERT INTO missing VALUES (1)", "INSERT INTO parent (v) VALUES (json('x'))"],
        *["INSERT INTO parent VALUES ('text', 1)", "BEGIN NOW", "DELETE FROM child; SELECT 1"],
    ]
).flatmap(execute)
scripts = st.lists(
    st.sampled_from(
        [
            *["BEGIN", "COMMIT", "SAVEPOINT a", "PRAGMA foreign_keys=OFF", "SELECT 1"],
            *["INSERT INTO parent VALUES (2, ';')", "DELETE FROM parent", "DROP TABLE missing"],
        ]
    ),
    max_size=4,
).map(lambda statements: ("executescript", ";\n".join(statements)))
calls = st.one_of(
    writes,
    without_parameters,
    execute("SELECT ?1, typeof(?1)", values),
    scripts,
    st.sampled_from([("commit",), ("rollback",)]),
    st.tuples(st.just("with"), writes),
)


def is_upsert_that_updates(connection, call):
    _, *arguments = call[1] if call[0] == "with" else call
    if arguments[:1] != [UPSERT]:
        return False
    key, _ = arguments[1]
    return connection.execute("SELECT 1 FROM parent WHERE id = ?", [key]).fetchall() != []


def observe(connection, call, key_errors, compares_rowid):
    """Makes a call. `repr` tells 1 from 1.0, and 0.0 from -0.0."""
    method, *arguments = call
    try:
        with connection if method == "with" else contextlib.nullcontext():
            method, *arguments = arguments[0] if method == "with" else call
            cursor = getattr(connection, method)(*arguments)
            has_rowid = cursor and cursor.rowcount > 0 and "INSERT" in arguments[0]
            seen = cursor and (
                repr(cursor.fetchall()),
                cursor.description,
                cursor.rowcount,
                has_rowid and compares_rowid and cursor.lastrowid,
            )
    except (sqlite3.Error, OverflowError, UnicodeError) as error:
        if getattr(error, "sqlite_errorname", None) == "SQLITE_CONSTRAINT_FOREIGNKEY":
            key_errors.append(error)
        # If sqlite3 cannot bind a value, it may wrap that error in the previous call's.
        is_wrapped = isinstance(error.__context__, (OverflowError, UnicodeError))
        seen = type(error.__context__ if is_wrapped else error)
    return seen, connection.in_transaction


def run(sql):
    return ("execute", sql, ())


@given(st.sampled_from(MODES), st.lists(calls, min_size=6, max_size=14))
@example({}, [run("SAVEPOINT a"), run("INSERT INTO parent (v) VALUES (1)"), run("RELEASE a")])
@example({}, [run("BEGIN"), run("SAVEPOINT a"), run("RELEASE a"), run("ROLLBACK TO a")])
@example({}, [run(""), run("INSERT INTO parent VALUES (1, 13)"), run("")])
@example(
    {},
    [
        run("INSERT INTO parent VALUES (1, 1)"),
        run("INSERT INTO child VALUES (1)"),
        run("INSERT INTO child VALUES (2)"),
        ("execute", UPSERT, (1, None)),
        ("execute", UPSERT, (3, None)),
    ],
)
def test_the_same_calls_have_the_same_effects(login, mode, series):
    # In sqlite3, a cached empty statement raises the previous call's error again.
    expected = sqlite3.connect(":memory:", cached_statements=0)
    expected.execute("PRAGMA foreign_keys=ON")
    actual = stockadedb.connect(**login, foreign_keys=True)
    with contextlib.closing(expected), contextlib.closing(actual):
        for connection in expected, actual:
            connection.executescript(SCHEMA)
            for name, value in mode.items():
                setattr(connection, name, value)
        ending = [("rollback",), run("SELECT * FROM parent"), run("SELECT * FROM child")]
        key_errors = []
        for call in series + ending:
            # An upsert that updates has no rowid of its own, and shows the one of an earlier call.
            # After a failure on a foreign key, that is a listed difference from SQLite.
            compares_rowid = not (key_errors and is_upsert_that_updates(expected, call))
            seen = observe(actual, call, key_errors, compares_rowid)
            assert seen == observe(expected, call, key_errors, compares_rowid), call


def test_rows_have_names_and_cursors_fetch_in_parts(db):
    db.executemany("INSERT INTO t (v) VALUES (?)", ((n,) for n in range(1200)))
    db.row_factory = sqlite3.Row
    cursor = db.execute("SELECT id, v AS Value FROM t")
    assert dict(cursor.fetchone()) == {"id": 1, "Value": 0}
    assert [row["VALUE"] for row in cursor.fetchmany(2)] == [1, 2]
    assert len(cursor.fetchall()) == 1197
    cursor.close()
    with pytest.raises(sqlite3.ProgrammingError, match="closed cursor"):
        cursor.fetchone()


def test_a_script_may_have_triggers(db):
    db.executescript("""
        CREATE TRIGGER copy AFTER INSERT ON t WHEN new.v = 1 BEGIN
            INSERT INTO t (v) VALUES (';'); INSERT INTO t (v) VALUES (last_insert_rowid());
        END; INSERT INTO t (v) VALUES (1) -- the end""")
    assert db.execute("SELECT v FROM t ORDER BY id").fetchall() == [(1,), (";",), (2,)]


def test_a_counter_outlasts_its_transaction(db):
    db.execute("INSERT INTO t VALUES (7, 7)")
    assert db.execute("SELECT last_insert_rowid()").fetchone() == (7,)
    db.commit()
    added = db.execute("INSERT INTO t (v) VALUES (last_insert_rowid() + 10) RETURNING v")
    assert added.fetchone() == (17,)


def test_after_a_failed_commit_nothing_runs_until_the_rollback(db):
    db.execute("CREATE TABLE late (t REFERENCES t DEFERRABLE INITIALLY DEFERRED)")
    db.execute("INSERT INTO late VALUES (1)")
    with pytest.raises(sqlite3.IntegrityError):
        db.commit()
    with pytest.raises(stockadedb.RetryableError):
        db.execute("INSERT INTO t VALUES (1, 1)")
    db.rollback()
    assert db.execute("SELECT count(*) FROM late").fetchone() == (0,)


def test_threads_share_a_connection_only_on_request_and_lose_no_write(db, login):
    shared = stockadedb.connect(**login, check_same_thread=False)

    def insert(value):
        with shared:
            shared.execute("INSERT INTO t (v) VALUES (?)", [value])

    with ThreadPoolExecutor(4) as threads:
        assert isinstance(threads.submit(db.commit).exception(), sqlite3.ProgrammingError)
        list(threads.map(insert, range(12)))
    assert db.execute("SELECT count(*) FROM t").fetchone() == (12,)
