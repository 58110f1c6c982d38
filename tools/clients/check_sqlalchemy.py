"""sqlalchemy-rqlite, unchanged, against a follower: argv has host, port, user and password."""

import os
import sys
from datetime import datetime

from sqlalchemy import (
    TIMESTAMP,
    BigInteger,
    Column,
    DateTime,
    Integer,
    LargeBinary,
    MetaData,
    String,
    Table,
    create_engine,
    delete,
    exc,
    func,
    insert,
    select,
    text,
    update,
)
from sqlalchemy.engine import URL

host, port, user, password = sys.argv[1:5]
url = URL.create("rqlite+pyrqlite", username=user, password=password, host=host, port=int(port))
engine = create_engine(url, connect_args={"scheme": "https"})

least, largest = -(2**63), 2**63 - 1
metadata = MetaData()
people = Table(
    "alchemy_people",
    metadata,
    Column("id", Integer, primary_key=True),
    Column("name", String(40), unique=True, nullable=False),
    Column("large", BigInteger),
    Column("data", LargeBinary),
)

with engine.begin() as connection:
    metadata.drop_all(connection)
    metadata.create_all(connection)
    made = connection.execute(insert(people).values(name="ada", large=largest, data=b"\x00\xff'"))
    assert made.inserted_primary_key == (1,), made.inserted_primary_key
    connection.execute(insert(people), [{"name": "bob"}, {"name": "žofie"}])
    connection.execute(text("INSERT INTO alchemy_people(name) VALUES (:name)"), {"name": "it's"})

with engine.connect() as connection:
    rows = connection.execute(select(people).order_by(people.c.id)).all()
    assert rows[0] == (1, "ada", largest, b"\x00\xff'"), rows[0]
    assert [row.name for row in rows] == ["ada", "bob", "žofie", "it's"], rows
    assert rows[1].large is None and rows[1].data is None, rows[1]
    assert connection.execute(select(func.count()).select_from(people)).scalar() == 4
    one = connection.execute(select(people.c.name).where(people.c.large == largest)).scalar()
    assert one == "ada", one
    assert (
        connection.execute(update(people).where(people.c.id == 2).values(name="eve")).rowcount == 1
    )
    connection.execute(update(people).where(people.c.id == 2).values(large=least))
    assert connection.execute(select(people.c.large).where(people.c.id == 2)).scalar() == least
    assert connection.execute(delete(people).where(people.c.name == "it's")).rowcount == 1
    try:
        connection.execute(insert(people).values(name="ada"))
        raise SystemExit("a broken constraint was no error")
    except exc.DBAPIError as error:
        assert "UNIQUE constraint failed" in str(error), error
    try:
        connection.execute(text("SELECT * FROM nowhere"))
        raise SystemExit("a missing table was no error")
    except exc.DBAPIError as error:
        assert "no such table: nowhere" in str(error), error

# Several rows are sent as one atomic transaction. (pyrqlite logs the error of one
# of them and raises none.)
with engine.connect() as connection:
    connection.execute(insert(people), [{"name": "new"}, {"name": "ada"}])
    names = connection.execute(select(people.c.name).order_by(people.c.id)).scalars().all()
    assert names == ["ada", "eve", "žofie"], names
    # That is its only transaction: a rollback sends nothing, and so undoes nothing.
    connection.execute(insert(people).values(name="stays"))
    connection.rollback()
    assert connection.execute(select(func.count()).select_from(people)).scalar() == 4

times = Table("alchemy_times", MetaData(), Column("stamp", TIMESTAMP), Column("at", DateTime))
moment = datetime(2026, 3, 1, 10, 0, 0, 250000)
# pyrqlite converts a TIMESTAMP itself, from the form that rqlite gives it.
with create_engine(
    url, connect_args={"scheme": "https"}, native_datetime=True
).begin() as connection:
    times.drop(connection, checkfirst=True)
    times.create(connection)
    connection.execute(insert(times).values(stamp=moment, at=moment))
    column = times.c.stamp if "COMPAT_RQLITE" in os.environ else times.c.at
    assert connection.execute(select(column)).scalar() == moment

# A user with a list of tables.
clerk = url.set(username="clerk", password=os.environ["CLERK_PASSWORD"])
with create_engine(clerk, connect_args={"scheme": "https"}).begin() as connection:
    connection.execute(insert(people), [{"name": "x"}, {"name": "y"}])
    assert (
        connection.execute(update(people).where(people.c.name == "x").values(large=1)).rowcount == 1
    )
    assert connection.execute(delete(people).where(people.c.name == "y")).rowcount == 1
    assert connection.execute(select(func.count()).select_from(people)).scalar() == 5

wrong = URL.create("rqlite+pyrqlite", username=user, password="wrong", host=host, port=int(port))
try:
    create_engine(wrong, connect_args={"scheme": "https"}).connect()
    raise SystemExit("a wrong password was no error")
except exc.DBAPIError as error:
    assert "401" in str(error), error
print("sqlalchemy-rqlite: ok")
