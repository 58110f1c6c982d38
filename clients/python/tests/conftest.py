"""The tests run against a node that test/clients/python starts, and names in the environment."""

import contextlib
import importlib
import os
from urllib.parse import urlsplit

import django
import pytest
from django.core.management import call_command
from django.db import connections
from hypothesis import HealthCheck, settings
from relay import Relay

import stockadedb

settings.register_profile(
    "stockade",
    max_examples=int(os.environ.get("EXAMPLES", 60)),
    derandomize=True,
    database=None,
    deadline=None,
    suppress_health_check=list(HealthCheck),
)
settings.load_profile("stockade")


def drop_tables(connection):
    tables = "SELECT name FROM sqlite_schema WHERE type = 'table' AND name NOT LIKE 'sqlite%'"
    connection.executescript(
        "".join(f'DROP TABLE "{one}";' for (one,) in connection.execute(tables))
    )


@pytest.fixture(scope="session")
def login():
    """The arguments of `connect`."""
    return {
        "urls": os.environ["DATABASE_URLS"],
        "token": os.environ["DATABASE_TOKEN"],
        "ca": os.environ["DATABASE_CA"],
    }


@pytest.fixture
def connect(login):
    """Connects with other arguments."""
    return lambda **changes: stockadedb.connect(**{**login, **changes})


@pytest.fixture
def relay():
    with Relay() as server:
        yield server


@pytest.fixture
def url(login):
    """The same login for SQLAlchemy. The first host is down."""
    host = urlsplit(login["urls"]).netloc
    return (
        f"sqlite+stockade://:{login['token']}@127.0.0.1:1?host=127.0.0.1:2,{host}&ca={login['ca']}"
    )


@pytest.fixture
def db(login):
    """A connection to a database that has only the empty table `t`."""
    connection = stockadedb.connect(**login, foreign_keys=False)
    drop_tables(connection)
    connection.execute("CREATE TABLE t (id INTEGER PRIMARY KEY, v UNIQUE)")
    connection.execute("PRAGMA foreign_keys=ON")
    yield connection
    connection.close()


@pytest.fixture(scope="module")
def shop(login):
    """The models of the Django project, in a database that has only its tables."""
    os.environ["DJANGO_SETTINGS_MODULE"] = "shop.settings"
    django.setup()
    with contextlib.closing(stockadedb.connect(**login, foreign_keys=False)) as connection:
        drop_tables(connection)
    call_command("migrate", verbosity=0)
    call_command("migrate", "shop", database="own", verbosity=0)
    yield importlib.import_module("shop.models")
    connections.close_all()
