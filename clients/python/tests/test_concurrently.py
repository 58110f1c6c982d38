"""`concurrently` with the module, SQLAlchemy and Django."""

import asyncio
import contextlib
import contextvars
import sqlite3
from concurrent.futures import ThreadPoolExecutor

import pytest
import sqlalchemy as sa
from sqlalchemy import orm
from sqlalchemy.ext.asyncio import create_async_engine

import stockadedb
from stockadedb import concurrently

READ = "SELECT v FROM t WHERE id = 1"


@pytest.fixture
def other(db, connect):
    """Another client. The counter in `t` is 0."""
    other = connect(isolation_level=None, check_same_thread=False)
    other.execute("INSERT INTO t VALUES (1, 0)")
    return other


@pytest.fixture
def seen(other):
    """Notes the value that a run has read. After the first, the other client adds 10."""

    class Seen(list):
        def note(self, value):
            self.append(value)
            if len(self) == 1:
                elsewhere(other.execute, "UPDATE t SET v = v + 10 WHERE id = 1")
            return value

    return Seen()


def elsewhere(function, *arguments):
    """Calls it outside the run, as another process would."""
    contextvars.Context().run(function, *arguments)


def values_in(db):
    return [value for (value,) in db.execute("SELECT v FROM t ORDER BY id")]


def add_one(db, seen):
    [value] = db.execute(READ).fetchone()
    db.execute("UPDATE t SET v = ? WHERE id = 1", [seen.note(value) + 1])


def test_a_write_that_it_has_not_seen_is_no_conflict(db, other):
    @concurrently
    def add(value):
        with db:
            rowid = db.execute("INSERT INTO t (v) VALUES (?)", [value]).lastrowid
            elsewhere(other.execute, "UPDATE t SET v = v + 10 WHERE id = 1")
        return rowid

    assert add(5) == 2
    assert values_in(db) == [10, 5]


@pytest.mark.parametrize("options", [{}, {"autocommit": False}, {"isolation_level": None}])
def test_after_a_conflict_the_function_runs_again(other, connect, seen, options):
    db = connect(**options)

    @concurrently
    def work():
        if db.isolation_level is None:
            db.execute("BEGIN IMMEDIATE")
        add_one(db, seen)
        db.commit()

    work()
    assert (seen, values_in(other)) == ([0, 10], [11])


def test_contention_loses_no_update_and_gives_no_error(other, connect):
    @concurrently
    def work(_):
        with contextlib.closing(connect()) as db, db:
            db.execute("UPDATE t SET v = ?", [db.execute(READ).fetchone()[0] + 1])

    with ThreadPoolExecutor(4) as threads:
        list(threads.map(work, range(20)))
    assert values_in(other) == [20]


@pytest.mark.parametrize("then", ["return", "commit", "write", "raise"])
def test_a_conflict_that_is_caught_ends_in_no_commit(db, seen, then):
    @concurrently
    def work():
        try:
            with db:
                add_one(db, seen)
        except sqlite3.Error:
            if then == "raise":
                raise KeyError from None
            if then == "write":
                db.execute("CREATE TABLE failure (v)")
            if then == "commit":
                with db:
                    db.execute("INSERT INTO t (v) VALUES ('failed')")

    work()
    assert (seen, values_in(db)) == ([0, 10], [11])
    assert db.execute("SELECT name FROM sqlite_schema WHERE name = 'failure'").fetchall() == []


def test_a_function_that_has_committed_is_not_run_again(db, other, seen):
    @concurrently
    def work():
        with db:
            db.execute(READ)
            other.execute("INSERT INTO t (v) VALUES ('once')")
            add_one(db, seen)

    with pytest.raises(sqlite3.OperationalError) as raised:
        work()
    assert raised.value.sqlite_errorname == "PARTLY_APPLIED"
    assert (seen, values_in(db)) == ([0], [10, "once"])


def test_an_error_of_the_function_is_raised_at_once(db, other):
    runs = []

    @concurrently
    def work():
        with db:
            runs.append(1)
            db.execute("INSERT INTO t (v) VALUES (0)")

    with pytest.raises(sqlite3.IntegrityError):
        work()
    assert runs == [1]


def test_a_lost_transaction_is_run_again_but_not_without_end(other, connect, relay):
    db, runs = connect(urls=relay.url), []

    @concurrently
    def work(loss_count):
        runs.append(1)
        with db:
            db.execute(READ)
            relay.faults.extend(["cut"] * (len(runs) <= loss_count))
            db.execute("UPDATE t SET v = v + 1")

    work(1)
    assert (len(runs), values_in(other)) == (2, [1])
    runs.clear()
    with pytest.raises(stockadedb.RetryableError):
        work(9)
    assert (len(runs), values_in(other)) == (3, [1])


def test_a_transaction_from_before_the_call_is_not_run_again(other, connect, relay):
    db, runs = connect(urls=relay.url), []

    @concurrently
    def work():
        runs.append(1)
        relay.faults.append("cut")
        db.execute(READ)

    db.execute("UPDATE t SET v = 1")
    with pytest.raises(stockadedb.RetryableError):
        work()
    assert runs == [1]


def test_a_read_leaves_no_transaction_open_and_permits_a_begin(db, other):
    @concurrently
    def work():
        db.execute(READ)
        db.executescript("BEGIN; UPDATE t SET v = 1; COMMIT")
        db.execute(READ)
        db.execute("BEGIN")
        db.commit()
        return db.execute(READ).fetchone()

    assert work() == (1,)
    assert not db.in_transaction


def test_a_function_whose_work_comes_later_is_refused():
    with pytest.raises(TypeError, match="async"):
        concurrently(lambda: asyncio.sleep(0))()


def add_one_with_sqlalchemy(connection, seen):
    value = seen.note(connection.scalar(sa.text(READ)))
    connection.execute(sa.text("UPDATE t SET v = :value"), {"value": value + 1})


@pytest.fixture
def engine(url):
    yield (engine := sa.create_engine(url))
    engine.dispose()


def test_sqlalchemy_runs_again_although_its_level_is_read_committed(db, engine, seen):
    @concurrently
    def work():
        with orm.Session(engine) as session, session.begin():
            add_one_with_sqlalchemy(session, seen)

    work()
    assert (seen, values_in(db)) == ([0, 10], [11])


def test_a_session_that_has_not_rolled_back_is_not_used_again(db, engine, seen):
    @concurrently
    def work(session):
        add_one_with_sqlalchemy(session, seen)

    with orm.Session(engine) as session, pytest.raises(sa.exc.OperationalError) as raised:
        work(session)
    assert raised.value.orig.sqlite_errorname == "SQLITE_BUSY_SNAPSHOT"
    assert (seen, values_in(db)) == ([0], [10])


def test_async_sqlalchemy_runs_again(db, url, seen):
    engine = create_async_engine(url)

    @concurrently
    async def work():
        async with engine.begin() as connection:
            await connection.run_sync(add_one_with_sqlalchemy, seen)

    async def main():
        await work()
        await engine.dispose()

    asyncio.run(main())
    assert (seen, values_in(db)) == ([0, 10], [11])
