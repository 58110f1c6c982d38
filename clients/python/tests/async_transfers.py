"""Eight tasks move money with an async engine until standard input ends. Some are cancelled.

It prints the lines of transfers.py, and at the end the longest pause of the event loop in ms.
"""

import asyncio
import gc
import itertools
import os
import random
import sys
import threading
import time
import uuid

import sqlalchemy as sa
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from transfers import Account, Base, Transfer, login

import stockadedb
from stockadedb.cluster import Cluster

engine = create_async_engine("stockade://", connect_args=login, pool_size=8, pool_pre_ping=True)
call = Cluster.call


def call_outside_event_loop(*arguments, **options):
    """Unlike a limit on the loop's pauses, this also holds on an overloaded machine."""
    if threading.current_thread() is threading.main_thread():
        os.write(1, b"- - a request has blocked the event loop\n")
    return call(*arguments, **options)


async def transfer(name):
    source, target = random.sample(range(4), 2)
    try:
        async with AsyncSession(engine) as session, session.begin():
            (await session.get(Account, source, with_for_update=True)).balance -= 1
            (await session.get(Account, target)).balance += 1
            session.add(Transfer(name=name, source=source, target=target))
    except sa.exc.DBAPIError as error:
        return "retry" if isinstance(error.orig, stockadedb.RetryableError) else repr(error.orig)
    return "committed"


async def work(number, ending):
    name = uuid.uuid4().hex
    # Every third attempt may be cancelled at any step, and the first one is for certain.
    patiences = itertools.chain(
        [0], (None if n % 3 else random.random() / 10 for n in range(10**6))
    )
    for patience in patiences:
        if (await asyncio.wait([ending], timeout=0.2))[0]:
            return
        try:
            outcome = await asyncio.wait_for(transfer(name), patience)
        except TimeoutError:
            outcome = "cancelled"
        os.write(1, f"{number} {name} {outcome}\n".encode())
        if outcome != "retry":
            name = uuid.uuid4().hex


async def longest_pause(ending):
    longest = 0.0
    while not ending.done():
        start = time.monotonic()
        await asyncio.sleep(0.01)
        longest = max(longest, time.monotonic() - start - 0.01)
    return longest


async def main():
    async with engine.begin() as connection:
        await connection.run_sync(Base.metadata.create_all)
        await connection.execute(sa.insert(Account), [{"id": n, "balance": 0} for n in range(4)])
    ending = asyncio.create_task(asyncio.to_thread(sys.stdin.read))
    pause, *_ = await asyncio.gather(longest_pause(ending), *(work(n, ending) for n in range(8)))
    # SQLAlchemy may still be closing the session of a cancelled task.
    await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()})
    # A connection whose return to the pool was cancelled gets there when it is collected.
    gc.collect()
    assert engine.pool.checkedout() == 0
    os.write(1, f"- {pause * 1000:.0f} pause\n".encode())


Cluster.call = call_outside_event_loop
asyncio.run(main())
