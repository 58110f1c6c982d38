"""`create_async_engine` with the same URL."""

import asyncio
import logging
import os
import subprocess
import sys
import threading
import time

import pytest
import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from test_sqlalchemy import Author, Base

INSERT = sa.text("INSERT INTO t (v) VALUES (random())")


def with_engine(url, work):
    async def main():
        engine = create_async_engine(url, pool_pre_ping=True)
        await asyncio.wait_for(work(engine), 60)
        await engine.dispose()

    asyncio.run(main())


@pytest.mark.parametrize("scheme", ["stockade", "sqlite+stockade"])
def test_the_orm_has_the_transactions_of_the_other_dialect(db, login, url, scheme, caplog):
    async def work(engine):
        async with engine.begin() as connection:
            await connection.run_sync(Base.metadata.create_all)
        async with AsyncSession(engine) as session:
            async with session.begin_nested():
                session.add(Author(name="undone"))
            await session.rollback()
            session.add_all(Author(name=name) for name in "ab")
            await session.commit()
            names = await session.stream_scalars(sa.select(Author.name).with_for_update())
            assert [name async for name in names] == ["a", "b"]
            with pytest.raises(sa.exc.NotSupportedError, match="foreign_keys=false"):
                await session.execute(sa.text("PRAGMA foreign_keys=OFF"))
            with pytest.raises(sa.exc.IntegrityError):
                await session.execute(sa.insert(Author).values(name="a"))

    caplog.set_level(logging.DEBUG)
    with_engine(url.replace("sqlite+stockade", scheme), work)
    assert login["token"] not in caplog.text


@pytest.mark.parametrize("state", ["holds the writer", "waits for the writer"])
def test_a_cancelled_task_releases_the_writer_and_its_connection(db, url, state):
    async def work(engine):
        is_reached = asyncio.Event()

        async def insert():
            async with engine.begin() as connection:
                await connection.execute(INSERT)
                is_reached.set()
                await asyncio.Event().wait()

        before = set(threading.enumerate())
        async with engine.connect() as connection:
            own = (await connection.get_raw_connection()).driver_connection._conn
        if state == "waits for the writer":
            db.execute("INSERT INTO t (v) VALUES (1)")
        task = asyncio.create_task(insert())
        while not (is_reached.is_set() if state == "holds the writer" else own.in_transaction):
            await asyncio.sleep(0.01)
        task.cancel()
        await asyncio.wait([task])
        assert (task.cancelled(), engine.pool.checkedout()) == (True, 0)
        # This fails if the task has waited until the server ended the other transaction.
        db.commit()
        await engine.dispose()
        for thread in set(threading.enumerate()) - before:
            if thread.name == "stockadedb-async":
                await asyncio.to_thread(thread.join)
        assert own._session is None

    with_engine(url, work)
    assert db.execute("SELECT v FROM t").fetchall() == [(1,)] * (state == "waits for the writer")


def eventually(is_true):
    end = time.monotonic() + 60
    while not is_true():
        assert time.monotonic() < end
        time.sleep(0.01)


@pytest.mark.parametrize("level", ["READ COMMITTED", "AUTOCOMMIT"])
def test_the_threads_of_tasks_that_time_out_end_while_the_writer_is_held(db, url, level):
    async def insert(engine):
        async with engine.begin() as connection:
            await asyncio.wait_for(connection.execute(INSERT), 0.05)

    async def work(engine):
        engine = engine.execution_options(isolation_level=level)
        errors = await asyncio.gather(*[insert(engine) for _ in range(5)], return_exceptions=True)
        assert {type(error) for error in errors} == {asyncio.TimeoutError}

    before = set(threading.enumerate())
    db.execute("INSERT INTO t (v) VALUES (1)")
    with_engine(url, work)
    eventually(lambda: set(threading.enumerate()) <= before)
    # This fails if the threads have waited until the server ended this transaction.
    db.commit()
    with db:
        count = db.execute("DELETE FROM t").rowcount
    # A write outside a transaction that has been sent may still take effect.
    assert count == 1 or level == "AUTOCOMMIT"


def test_a_transaction_is_withdrawn_if_its_first_response_is_abandoned(db, login, relay, connect):
    async def main():
        has_begun, loop = asyncio.Event(), asyncio.get_running_loop()
        engine = create_async_engine("stockade://", connect_args={**login, "urls": relay.url})
        async with engine.connect() as connection:
            relay.faults.append(lambda: loop.call_soon_threadsafe(has_begun.set) and "hang")
            task = asyncio.create_task(connection.execute(INSERT))
            await has_begun.wait()
            task.cancel()
            await asyncio.wait([task])

    asyncio.run(main())
    # The server would end the transaction only after this write has waited for 5 s.
    connect(timeout=5, isolation_level=None).execute("INSERT INTO t (v) VALUES (1)")
    assert db.execute("SELECT v FROM t").fetchall() == [(1,)]


@pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")
@pytest.mark.parametrize("state", ["holds the writer", "waits for the writer"])
def test_a_transaction_ends_if_the_loop_of_its_task_closes(db, url, state):
    engine, loop, owns = create_async_engine(url), asyncio.new_event_loop(), []
    is_reached = asyncio.Event()

    async def insert():
        connection = await engine.connect()
        owns.append((await connection.get_raw_connection()).driver_connection._conn)
        await connection.execute(INSERT)
        is_reached.set()
        await asyncio.Event().wait()

    if state == "waits for the writer":
        db.execute("INSERT INTO t (v) VALUES (1)")
    task = loop.create_task(insert())
    while not (is_reached.is_set() or (db.in_transaction and owns and owns[0].in_transaction)):
        loop.run_until_complete(asyncio.sleep(0.01))
    loop.close()
    eventually(lambda: owns[0]._session is None)
    db.commit()
    assert not task.done()
    assert db.execute("SELECT v FROM t").fetchall() == [(1,)] * (state == "waits for the writer")


def test_a_transaction_can_go_on_in_the_next_loop(db, url):
    engine = create_async_engine(url, isolation_level="SERIALIZABLE")

    async def begin():
        connection = await engine.connect()
        await connection.execute(sa.text("SELECT 1"))
        assert (await connection.get_raw_connection()).driver_connection.in_transaction
        await connection.execute(INSERT)
        return connection

    async def finish(connection):
        await connection.commit()
        await connection.close()
        await engine.dispose()

    asyncio.run(finish(asyncio.run(begin())))
    assert db.execute("SELECT count(*) FROM t").fetchone() == (1,)


def test_a_program_exits_with_connections_in_its_pool(url):
    program = """
import asyncio, os
from sqlalchemy.ext.asyncio import create_async_engine
engine = create_async_engine(os.environ["URL"])
async def main():
    async with engine.connect() as connection:
        await connection.exec_driver_sql("SELECT 1")
asyncio.run(main())"""
    variables = {**os.environ, "URL": url}
    subprocess.run([sys.executable, "-c", program], env=variables, check=True, timeout=60)
