"""`executemany` has the effects that it has in `sqlite3`, however its requests are cut."""

import contextlib
import json
import sqlite3
import ssl
import time
import urllib.request
import uuid

import pytest
from hypothesis import given
from hypothesis import strategies as st

import stockadedb
from stockadedb import batches

SCHEMA = """
    DROP TABLE IF EXISTS item; DROP TABLE IF EXISTS audit; DROP TABLE IF EXISTS marker;
    CREATE TABLE marker (v);
    CREATE TABLE item (id INTEGER PRIMARY KEY, v UNIQUE CHECK (v IS NOT 13), up REFERENCES item);
    CREATE TABLE audit (id INTEGER PRIMARY KEY, v, last);
    CREATE TRIGGER check_item AFTER INSERT ON item BEGIN
        INSERT INTO audit (v, last) VALUES (new.v, last_insert_rowid());
        SELECT RAISE(FAIL, 'fail') WHERE new.v = 14;
        SELECT RAISE(ROLLBACK, 'rollback') WHERE new.v = 15;
        SELECT RAISE(IGNORE) WHERE new.v = 16;
    END;
"""
EMPTY = "DELETE FROM item; DELETE FROM audit; DELETE FROM marker"
#: `quote` keeps the type of a value in JSON.
DUMPS = [
    "SELECT id, quote(v), quote(up) FROM item",
    "SELECT id, quote(v), quote(last) FROM audit",
]

conflicts = st.sampled_from(["", "OR ROLLBACK", "OR FAIL", "OR IGNORE", "OR REPLACE"])
statements = st.builds(
    str.format,
    st.sampled_from(
        [
            "INSERT {} INTO item (id, v) VALUES (?, ?)",
            "INSERT {} INTO item (v, up) VALUES (?2, nullif(?1, 1))",
            "INSERT {} INTO item (id, v) VALUES (?, ?) ON CONFLICT (id) DO UPDATE SET v = NULL",
            "UPDATE {} item SET v = ?2 WHERE id >= ?1",
            "WITH one AS (SELECT ?, ?) INSERT {} INTO item (id, v) SELECT * FROM one",
            "DELETE FROM item WHERE id = ? OR v = ?",
            "INSERT INTO missing VALUES (?, ?)",
        ]
    ),
    conflicts,
)
good_rows = st.tuples(
    st.integers(1, 30),
    st.integers(0, 60) | st.sampled_from([None, 0.5, b"\0", "é\n", 13, 14, 15, 16]),
)
#: The rows before one that cannot be bound take effect.
last_rows = st.sampled_from([[], [], [], [(1,)], [(1, 2**63)]])
rows = st.builds(list.__add__, st.lists(good_rows, min_size=2, max_size=9), last_rows)
calls = st.one_of(
    st.tuples(statements, rows),
    st.tuples(statements, rows),
    st.tuples(st.just("INSERT INTO item (id, v) VALUES (?, ?) RETURNING id"), rows),
    st.sampled_from(["BEGIN", "COMMIT", "SAVEPOINT a", "ROLLBACK TO a", "RELEASE a"]),
)


def observe(connection, call):
    try:
        if isinstance(call, str):
            connection.execute(call)
            seen = None
        else:
            sql, rows = call
            # With this clause, `sqlite3` raises InterfaceError in place of a row's own error.
            if isinstance(connection, sqlite3.Connection):
                sql = sql.removesuffix(" RETURNING id")
            count = connection.executemany(sql, iter(rows)).rowcount
            # The versions of `sqlite3` disagree about these.
            seen = None if "RETURNING" in call[0] or "WITH" in call[0] else count
    except (sqlite3.Error, OverflowError) as error:
        # If sqlite3 cannot bind a value, it may wrap that error in the previous call's.
        seen = type(error.__context__ if isinstance(error.__context__, OverflowError) else error)
    tables = [connection.execute(f"SELECT * FROM {name}").fetchall() for name in ("item", "audit")]
    return seen, connection.in_transaction, repr(tables)


def read_replica(login, url, marker):
    """The rows of `DUMPS` in a node's own database, once that has the marker."""
    request = urllib.request.Request(
        f"{url}/db/query?level=none",
        json.dumps([["SELECT 1 FROM marker WHERE v = ?", marker], *DUMPS]).encode(),
        {"Authorization": f"Bearer {login['token']}", "Content-Type": "application/json"},
    )
    context = ssl.create_default_context(cafile=login["ca"])
    deadline = time.monotonic() + 60
    while time.monotonic() < deadline:
        with urllib.request.urlopen(request, timeout=60, context=context) as response:
            found, *dumps = json.load(response)["results"]
        if "values" in found:
            return [[tuple(row) for row in dump.get("values", [])] for dump in dumps]
    raise TimeoutError(f"{url} has not applied the marker: {found}")


@pytest.fixture(scope="module")
def schema(login):
    with contextlib.closing(stockadedb.connect(**login, foreign_keys=False)) as db:
        db.executescript(SCHEMA)


@given(
    st.sampled_from(["", "", None]),
    st.sampled_from([900, 10**6]),
    st.lists(calls, min_size=2, max_size=6),
)
def test_the_same_rows_have_the_same_effects(login, schema, isolation_level, bytes_max, series):
    urls = login["urls"].split(",")
    # With one address the client cannot go to the leader, so followers forward its requests too.
    for url in urls:
        expected = sqlite3.connect(":memory:", isolation_level=isolation_level)
        expected.executescript(f"PRAGMA foreign_keys=ON; {SCHEMA}")
        actual = stockadedb.connect(**{**login, "urls": url}, isolation_level=isolation_level)
        with (
            contextlib.closing(expected),
            contextlib.closing(actual),
            pytest.MonkeyPatch.context() as patch,
        ):
            patch.setattr(batches, "_BYTES_MAX", bytes_max)
            actual.executescript(EMPTY)
            for call in [*series, "COMMIT"]:
                assert observe(actual, call) == observe(expected, call), (url, call)
            marker = uuid.uuid4().hex
            with actual:
                actual.execute("INSERT INTO marker VALUES (?)", [marker])
            final_rows = [expected.execute(sql).fetchall() for sql in DUMPS]
            for replica in urls:
                assert read_replica(login, replica, marker) == final_rows, (url, replica)


@pytest.fixture
def bodies(monkeypatch):
    """The body of each pipeline that is sent."""
    sent, send = [], stockadedb.cluster.Exchange

    def record(*arguments):
        sent.append(arguments[-1])
        return send(*arguments)

    monkeypatch.setattr(stockadedb.cluster, "Exchange", record)
    return sent


@pytest.mark.parametrize(
    ("padding", "value", "count"),
    [(0, 1, 9000), (100_000, 1, 100), (0, "\1😀" * 10_000, 15), (0, bytes(100_000), 20)],
    ids=["many rows", "a long text", "escaped values", "blobs"],
)
def test_requests_have_the_text_once_and_fit_the_limits(db, bodies, padding, value, count):
    sql = f"INSERT INTO t (v) VALUES (coalesce(?, ?)) /* {' ' * padding} */"
    read_ahead = []

    def rows():
        for number in range(count):
            read_ahead.append(len(bodies))
            yield number, value

    with db:
        assert db.executemany(sql, rows()).rowcount == count
    sent = [body for body in bodies if b"INSERT" in body]
    assert 1 < len(sent) < 15
    assert all(len(body) < 2**20 and body.count(b"INSERT") == 1 for body in sent)
    # The generator is read only as far as the next request needs.
    assert read_ahead[-1] >= len(sent) - 2
    assert all(len(json.loads(body)["baton"] or "") < 1000 for body in sent)
    assert db.execute("SELECT count(*), max(v) FROM t").fetchone() == (count, count - 1)


@pytest.mark.parametrize("isolation_level", ["", None])
@pytest.mark.parametrize("padding", [0, 900_000], ids=["body", "SQL"])
def test_a_request_beyond_the_limit_of_the_node_is_split(db, monkeypatch, isolation_level, padding):
    # This is like a node whose limit is lower than the default.
    monkeypatch.setattr(batches, "_BYTES_MAX", 10**8)
    sql = f"INSERT INTO t (v) VALUES (nullif(?1, ?1)) /* {' ' * padding} */"
    db.isolation_level = isolation_level
    with db:
        db.execute("INSERT INTO t (v) VALUES (NULL)")
        assert db.executemany(sql, [["x" * (900_000 - padding)]] * 10).rowcount == 10
    assert db.execute("SELECT count(*) FROM t").fetchone() == (11,)


def test_rows_whose_response_is_lost_outside_a_transaction_are_applied_once(db, connect, relay):
    relay.faults.append("cut")
    other = connect(urls=relay.url, isolation_level=None)
    assert other.executemany("INSERT INTO t (v) VALUES (?)", [[None]] * 5).rowcount == 5
    assert (db.execute("SELECT count(*) FROM t").fetchone(), relay.faults) == ((5,), [])
