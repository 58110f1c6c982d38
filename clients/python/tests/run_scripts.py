"""Runs the scripts of test/e2e/sql/ways: one for each line of JSON, with a line in reply.

Each script gets a new connection of one of the clients below. Besides `execute`, a client has
methods that use features of its own. An order may name one, which then replaces the script.
"""

import contextlib
import json
import re
import sqlite3
import sys

import django
import sqlalchemy as sa
from django.conf import settings
from django.db import models, transaction
from sqlalchemy import orm

import stockadedb

settings.configure(DATABASES={"default": {"ENGINE": "stockadedb.django"}})
django.setup()

ERRORS = (sqlite3.Error, sa.exc.SQLAlchemyError, django.db.Error)
WORD = r"^\w+$"


class Module:
    def __init__(self, login, transacts):
        self.db = stockadedb.connect(**login, isolation_level="" if transacts else None)

    def transaction(self):
        return self.db

    def execute(self, sql, values):
        return self.db.execute(sql, values).fetchall()

    def close(self):
        self.db.close()

    def read_latin1(self):
        self.db.text_factory = lambda data: data.decode("latin-1")
        return self.db.execute("SELECT name FROM person").fetchall()

    def use_own_lower(self):
        self.db.create_function("lower", 1, str.lower)
        return self.execute("UPDATE person SET name = lower(name)", ())


class ExecuteMany(Module):
    def execute(self, sql, values):
        if re.match("INSERT|UPDATE|DELETE", sql) and "RETURNING" not in sql:
            return self.db.executemany(sql, [values]).rowcount
        return super().execute(sql, values)


class ExecuteScript(Module):
    def execute(self, sql, values):
        self.db.executescript(sql)


class Base(orm.DeclarativeBase):
    pass


class Ticket(Base):
    __tablename__ = "ticket"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
    number: orm.Mapped[int] = orm.mapped_column(
        default=sa.literal_column("(SELECT coalesce(max(number), 0) + 1 FROM ticket)")
    )
    state: orm.Mapped[str] = orm.mapped_column(server_default="new")


class SQLAlchemy(Module):
    def __init__(self, login, transacts):
        level = {} if transacts else {"isolation_level": "AUTOCOMMIT"}
        engine = sa.create_engine("stockade://", connect_args=login, poolclass=sa.NullPool, **level)
        self.connection = engine.connect()
        self.db = self.connection.connection.driver_connection

    def transaction(self):
        return self.connection.begin()

    def execute(self, sql, values):
        result = self.connection.exec_driver_sql(sql, tuple(values))
        return result.all() if result.returns_rows else None

    def close(self):
        self.connection.close()

    def delete_other_than_words(self):
        person = sa.table("person", sa.column("name"))
        self.connection.execute(sa.delete(person).where(~person.c.name.regexp_match(WORD)))

    def add_tickets(self, **columns):
        with orm.Session(self.connection) as session:
            session.add_all(Ticket(**{k: v[at] for k, v in columns.items()}) for at in range(3))
            session.flush()

    def add_tickets_with_text_keys(self):
        self.add_tickets(id=["7", "8", "9"], number=[1, 2, 3])


class Person(models.Model):
    name = models.TextField()

    class Meta:
        app_label = "scripts"
        db_table = "person"


class Django(Module):
    def __init__(self, login, transacts):
        self.connection = django.db.connection
        self.connection.settings_dict["OPTIONS"] = login
        self.connection.ensure_connection()
        self.db = self.connection.connection

    def transaction(self):
        return transaction.atomic()

    def execute(self, sql, values):
        with self.connection.cursor() as cursor:
            cursor.execute(*((sql.replace("?", "%s"), values) if values else (sql,)))
            return cursor.fetchall()

    def close(self):
        self.connection.close()

    def delete_other_than_words(self):
        Person.objects.exclude(name__regex=WORD).delete()


CLIENTS = {one.__name__: one for one in (Module, ExecuteMany, ExecuteScript, SQLAlchemy, Django)}


def run(client, order, told):
    """Appends each result, and each error that is caught, to `told`."""
    around = client.transaction if order["transacts"] else contextlib.nullcontext
    if method := getattr(client, order.get("method", ""), None):
        with around():
            return told.append(method())
    for part in order["parts"]:
        with around():
            for statement in part:
                values = [bytes(v) if type(v) is list else v for v in statement.get("values", ())]
                try:
                    told.append(client.execute(statement["sql"], values))
                except ERRORS as error:
                    if not statement.get("isCaught"):
                        raise
                    told.append(error)


def describe(told):
    if isinstance(told, list):
        return " ".join(str(value)[:200] for row in told for value in row)
    return f"{getattr(told, 'sqlite_errorname', '')} {told}"


def reply_to(order):
    told = []
    try:
        client = CLIENTS[order["client"]](order["login"], order["transacts"])
        with contextlib.closing(client):
            run(client, order, told)
    except ERRORS as error:
        told.append(error)
    has_failed = any(isinstance(one, Exception) for one in told)
    return {"hasFailed": has_failed, "text": "\n".join(map(describe, told))}


if __name__ == "__main__":
    for line in sys.stdin:
        print(json.dumps(reply_to(json.loads(line))), flush=True)
