"""A REPLACE deletes child rows only in a program that has asked for foreign keys."""

import contextlib
import sqlite3

import pytest

REPLACE = "INSERT OR REPLACE INTO t VALUES (1, 'new')"
STATE = "SELECT v, (SELECT count(*) FROM child) FROM t"


@pytest.fixture(autouse=True)
def family(db):
    db.executescript("""
        CREATE TABLE child (id UNIQUE REFERENCES t ON DELETE CASCADE);
        INSERT INTO t VALUES (1, 'old');
        INSERT INTO child VALUES (1)""")


@pytest.mark.parametrize("isolation_level", ["", None])
def test_it_fails_by_default(connect, isolation_level):
    with contextlib.closing(connect(isolation_level=isolation_level)) as db:
        db.execute("REPLACE INTO child VALUES (1)")
        for run in (db.execute, lambda sql: db.executemany(sql, [(), ()]), db.executescript):
            with pytest.raises(sqlite3.DatabaseError, match=r"DO UPDATE.*foreign_keys=True"):
                run(REPLACE)
        db.commit()
        assert db.execute(STATE).fetchall() == [("old", 1)]


@pytest.mark.parametrize(
    ("arguments", "first", "children"),
    [
        ({"foreign_keys": True}, "SELECT 1", 0),
        ({}, "PRAGMA foreign_keys=ON", 0),
        ({"foreign_keys": False}, "SELECT 1", 1),
        ({}, "PRAGMA foreign_keys=OFF", 1),
    ],
)
def test_it_is_as_in_sqlite_after_a_choice(connect, arguments, first, children):
    with contextlib.closing(connect(**arguments)) as db:
        db.execute(first)
        db.execute(REPLACE)
        db.commit()
        assert db.execute(STATE).fetchall() == [("new", children)]
