"""Where the server keeps less than a connection to SQLite does, a result is right or refused."""

import contextlib
import sqlite3

import pytest

import stockadedb
from stockadedb import cluster

LATIN_1 = "INSERT INTO t (v) VALUES ('a'), (CAST(x'4a6f73e9' AS TEXT))"


@pytest.mark.parametrize("isolation_level", ["", None])
def test_counters_are_those_of_sqlite3(db, connect, isolation_level):
    expected = sqlite3.connect(":memory:", isolation_level=isolation_level)
    expected.execute("CREATE TABLE t (id INTEGER PRIMARY KEY, v UNIQUE)")
    actual = connect(isolation_level=isolation_level)
    counters = "SELECT last_insert_rowid(), changes()"
    with contextlib.closing(expected):
        for sql, end in [
            ("INSERT INTO t VALUES (7, 7), (9, 9)", "commit"),
            ("UPDATE t SET v = last_insert_rowid() + 10 WHERE id = 7", "commit"),
            ("DELETE FROM t WHERE 0", "commit"),
            ("INSERT INTO t (v) VALUES (last_insert_rowid() + 20)", "rollback"),
        ]:
            for one in expected, actual:
                one.execute(sql)
                getattr(one, end)()
            for query in counters, "SELECT * FROM t":
                assert actual.execute(query).fetchall() == expected.execute(query).fetchall()


def test_counters_are_refused_after_a_write_with_an_unknown_outcome(db, connect, relay):
    lone = connect(urls=relay.url, isolation_level=None)
    lone.execute("INSERT INTO t VALUES (7, 7)")
    relay.faults.extend(["cut", 403])
    with pytest.raises(stockadedb.OutcomeUnknownError):
        lone.execute("INSERT INTO t VALUES (8, 8)")
    with pytest.raises(sqlite3.DatabaseError, match="earlier INSERT"):
        lone.execute("SELECT last_insert_rowid()")


@pytest.mark.parametrize("text_factory", [bytes, lambda data: data.decode("latin-1")])
def test_a_text_factory_gets_no_replaced_bytes_and_the_rows_are_not_lost(db, text_factory):
    db.execute(LATIN_1)
    db.text_factory = text_factory
    assert db.execute("SELECT CAST(v AS BLOB) FROM t WHERE id = 2").fetchone() == (b"Jos\xe9",)
    deleted = db.execute("DELETE FROM t RETURNING v")
    with pytest.raises(sqlite3.OperationalError, match=r"CAST\(x AS BLOB\)"):
        deleted.fetchall()
    db.text_factory = str
    assert deleted.fetchall() == [("a",), ("Jos\ufffd",)]


def test_a_text_factory_that_replaces_such_bytes_works(db):
    db.execute(LATIN_1)
    db.text_factory = lambda data: data.decode(errors="replace")
    assert db.execute("SELECT v FROM t ORDER BY id").fetchall() == [("a",), ("Jos\ufffd",)]


@pytest.mark.parametrize("first", ["BEGIN", "UPDATE t SET v = v"])
def test_a_script_that_turns_keys_off_too_late_deletes_no_child(db, connect, first):
    db.executescript("""
        CREATE TABLE child (t REFERENCES t ON DELETE CASCADE);
        INSERT INTO t VALUES (1, 1); INSERT INTO child VALUES (1)""")
    with pytest.raises(sqlite3.DatabaseError, match="foreign_keys"), connect() as program:
        program.execute(first)
        program.execute("PRAGMA foreign_keys=OFF")
        program.execute("DELETE FROM t")
    assert db.execute("SELECT count(*) FROM child").fetchone() == (1,)


def test_a_program_that_goes_on_after_that_refusal_commits_nothing(db, connect):
    db.execute("INSERT INTO t VALUES (1, 1)").connection.commit()
    with pytest.raises(sqlite3.DatabaseError), connect() as program:
        program.execute("UPDATE t SET v = 2")
        with contextlib.suppress(sqlite3.DatabaseError):
            program.execute("PRAGMA foreign_keys=OFF")
        program.execute("DELETE FROM t")
    assert db.execute("SELECT v FROM t").fetchall() == [(1,)]


def test_no_call_after_a_commit_says_to_run_it_again(db):
    db.execute("INSERT INTO t VALUES (1, 1)")
    db.commit()
    db.commit()
    with pytest.raises(sqlite3.OperationalError) as raised:
        db.execute("COMMIT")
    assert not isinstance(raised.value, stockadedb.RetryableError)


def test_an_attempt_that_stalls_beyond_the_time_for_repeats_is_not_the_last(
    db, connect, relay, monkeypatch
):
    def stall():
        monkeypatch.setattr(cluster, "_REPEAT_SECONDS_MAX", 0)
        return "cut"

    relay.faults.extend(["cut", stall])
    connect(urls=relay.url, isolation_level=None).execute("INSERT INTO t (v) VALUES (random())")
    assert db.execute("SELECT count(*) FROM t").fetchone() == (1,)
