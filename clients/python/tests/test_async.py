"""`create_async_engine` with the same URL."""

import asyncio
import logging
import os
import subprocess
import sys
import threading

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
            if "_connection_worker_thread" in thread.name:
                await asyncio.to_thread(thread.join)
        assert own._session is None

    with_engine(url, work)
    assert db.execute("SELECT v FROM t").fetchall() == [(1,)] * (state == "waits for the writer")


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
