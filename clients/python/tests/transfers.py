"""Eight threads move money with SQLAlchemy's ORM until standard input ends.

It prints a line for each attempt: the thread, the name of the transfer, and its outcome.
Between transfers, each thread sends a statement and a batch, whose lines begin with `plain`.
"""

import os
import random
import sys
import threading
import uuid

import sqlalchemy as sa
from sqlalchemy import orm

import stockadedb


class Base(orm.DeclarativeBase):
    pass


class Account(Base):
    __tablename__ = "account"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
    balance: orm.Mapped[int]


class Transfer(Base):
    """`name` is not unique, so that a transfer that is applied twice shows."""

    __tablename__ = "transfer"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
    name: orm.Mapped[str]
    source: orm.Mapped[int]
    target: orm.Mapped[int]


login = {name: os.environ[f"DATABASE_{name.upper()}"] for name in ("urls", "token", "ca")}
engine = sa.create_engine(
    "sqlite+stockade://?begin_before_read=true", connect_args=login, pool_size=8, pool_pre_ping=True
)
is_done = threading.Event()


def transfer(name):
    source, target = random.sample(range(4), 2)
    try:
        with orm.Session(engine) as session, session.begin():
            session.get(Account, source).balance -= 1
            session.get(Account, target).balance += 1
            session.add(Transfer(name=name, source=source, target=target))
    except sa.exc.DBAPIError as error:
        return "retry" if isinstance(error.orig, stockadedb.RetryableError) else repr(error.orig)
    return "committed"


def record_without_transaction(db, names):
    """Transfers from an account to itself. The module alone must get these through a fault."""
    sql = "INSERT INTO transfer (name, source, target) VALUES (?, 0, 0)"
    try:
        db.execute(sql, names[:1])
        db.executemany(sql, [[name] for name in names[1:]])
    except stockadedb.Error as error:
        return repr(error)
    return "committed"


def work(number):
    db = stockadedb.connect(**login, isolation_level=None)
    name = uuid.uuid4().hex
    while not is_done.wait(0.2):
        outcome = transfer(name)
        os.write(1, f"{number} {name} {outcome}\n".encode())
        if outcome != "retry":
            name = uuid.uuid4().hex
        names = [uuid.uuid4().hex for _ in range(3)]
        outcome = record_without_transaction(db, names)
        os.write(1, "".join(f"plain {one} {outcome}\n" for one in names).encode())


if __name__ == "__main__":
    Base.metadata.create_all(engine)
    with orm.Session(engine) as session, session.begin():
        session.add_all(Account(id=number, balance=0) for number in range(4))
    for number in range(8):
        threading.Thread(target=work, args=[number]).start()
    sys.stdin.read()
    is_done.set()
