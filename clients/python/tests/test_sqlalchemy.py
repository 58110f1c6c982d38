"""What an application does with the dialect. compliance/ runs SQLAlchemy's own tests."""

import logging
import math
import random
import sqlite3
from urllib.parse import urlsplit

import pytest
import sqlalchemy as sa
from alembic import command
from alembic.config import Config
from sqlalchemy import orm


class Base(orm.DeclarativeBase):
    pass


class Author(Base):
    __tablename__ = "author"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
    name: orm.Mapped[str] = orm.mapped_column(unique=True)
    photo: orm.Mapped[bytes | None]


class Book(Base):
    __tablename__ = "book"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
    author: orm.Mapped[int] = orm.mapped_column(
        sa.ForeignKey("author.id", ondelete="CASCADE", deferrable=True, initially="DEFERRED")
    )


@pytest.fixture(params=["false", "true"])
def engine(db, url, request):
    option = f"begin_before_read={request.param}"
    engine = sa.create_engine(f"{url}&{option}", pool_pre_ping=True, pool_size=1, max_overflow=0)
    Base.metadata.create_all(engine)
    yield engine
    engine.dispose()


def test_nested_transactions_keep_and_undo_their_parts(engine):
    with orm.Session(engine) as session, session.begin():
        session.add(Author(id=2**60 + 1, name="Ada", photo=b"\0\xff"))
        with pytest.raises(sa.exc.IntegrityError), session.begin_nested():
            session.add_all([Author(name="Bob"), Author(name="Ada")])
        with session.begin_nested():
            session.add(Author(id=1, name="Eve"))
    with orm.Session(engine) as session:
        rows = session.execute(sa.select(Author.__table__).order_by(Author.id)).all()
    assert rows == [(1, "Eve", None), (2**60 + 1, "Ada", b"\0\xff")]


def test_a_connection_whose_commit_has_failed_is_usable_from_the_pool(engine):
    with pytest.raises(sa.exc.IntegrityError), engine.connect() as connection:
        connection.execute(sa.insert(Book).values(author=7))
        connection.commit()
    with engine.connect() as connection:
        assert connection.scalar(sa.select(sa.func.count(Book.id))) == 0


def test_only_the_option_begins_a_transaction_before_a_read(engine):
    with engine.connect() as connection:
        connection.execute(sa.select(Author))
        is_open = connection.connection.dbapi_connection.in_transaction
    assert is_open == (engine.url.query["begin_before_read"] == "true")


def test_tables_are_reflected(engine):
    book = sa.Table("book", sa.MetaData(), autoload_with=engine)
    [key] = book.foreign_keys
    assert (key.target_fullname, key.ondelete) == ("author.id", "CASCADE")


def test_the_short_scheme_and_a_token_file_log_in(login, tmp_path):
    (tmp_path / "token").write_text(login["token"] + "\n")
    host = urlsplit(login["urls"]).netloc
    engine = sa.create_engine(f"stockade://{host}?ca={login['ca']}&token_file={tmp_path}/token")
    with engine.connect() as connection:
        assert connection.scalar(sa.select(sa.literal(-math.inf))) == -math.inf


def add_all(url, table, rows):
    """Returns the key that each object got, and the number of statements."""

    class Item:
        def __init__(self, row):
            vars(self).update(row)

    orm.registry().map_imperatively(Item, table)
    engine, statements = sa.create_engine(url), []
    sa.event.listen(engine, "before_cursor_execute", lambda *_: statements.append(1))
    with orm.Session(engine) as session, session.begin():
        items = [Item(row) for row in rows]
        session.add_all(items)
        session.flush()
        return [item.id for item in items], len(statements)


def item_table(*columns):
    key = sa.Column("id", sa.Integer, primary_key=True)
    return sa.Table("item", sa.MetaData(), key, sa.Column("v"), *columns)


@pytest.mark.parametrize(
    "definition",
    [
        "(id INTEGER PRIMARY KEY, v UNIQUE)",
        "(id INTEGER PRIMARY KEY AUTOINCREMENT, v)",
        "(id INT PRIMARY KEY DEFAULT (random()), v)",
        "(id INTEGER PRIMARY KEY DEFAULT (random()), v) WITHOUT ROWID",
    ],
)
def test_add_all_inserts_many_rows_at_once_and_each_gets_its_own_key(db, url, definition):
    db.execute(f"CREATE TABLE item {definition}")
    values = random.Random(1).sample(range(1000), 250)
    keys, statement_count = add_all(url, item_table(), [{"v": value} for value in values])
    assert dict(zip(keys, values, strict=True)) == dict(db.execute("SELECT id, v FROM item"))
    assert statement_count == 3


def test_add_all_puts_fewer_large_rows_into_a_statement(db, url):
    db.execute("CREATE TABLE item (id INTEGER PRIMARY KEY, v)")
    assert add_all(url, item_table(), [{"v": "x" * 400_000}] * 3) == ([1, 2, 3], 2)


COUNT = "(SELECT count(*) FROM item)"


class Counted(sa.TypeDecorator):
    impl, cache_ok = sa.Integer, True

    def bind_expression(self, value):
        return sa.literal_column(COUNT) + sa.type_coerce(value, sa.Integer)


@pytest.mark.parametrize(
    "options",
    [
        {"default": sa.select(sa.func.count()).select_from(sa.table("item")).scalar_subquery()},
        {"default": sa.text(COUNT)},
        {"default": sa.literal_column(COUNT)},
        {"default": sa.func.abs(sa.literal_column(COUNT))},
        {"default": 0, "type_": Counted},
    ],
)
def test_a_default_that_reads_the_table_sees_the_earlier_objects_of_add_all(db, url, options):
    db.execute("CREATE TABLE item (id INTEGER PRIMARY KEY, v, place)")
    add_all(url, item_table(sa.Column("place", **options)), [{"v": 1}] * 3)
    assert db.execute("SELECT place FROM item").fetchall() == [(0,), (1,), (2,)]


def test_objects_with_a_timestamp_still_share_an_insert(db, url):
    db.execute("CREATE TABLE item (id INTEGER PRIMARY KEY, v, at)")
    table = item_table(sa.Column("at", sa.DateTime, default=sa.func.now()))
    assert add_all(url, table, [{"v": 1}] * 3) == ([1, 2, 3], 1)


def test_add_all_takes_integer_keys_as_text(db, url):
    db.execute("CREATE TABLE item (id INTEGER PRIMARY KEY, v, state DEFAULT 'new')")
    table = item_table(sa.Column("state", sa.Text, server_default="new"))
    add_all(url, table, [{"id": "7", "v": 1}, {"id": "3", "v": 2}])
    assert db.execute("SELECT * FROM item").fetchall() == [(3, 2, "new"), (7, 1, "new")]


@pytest.mark.parametrize(
    ("prefix", "returned", "rows"),
    [
        ("", "v", [{"id": None, "v": 1}, {"id": 9, "v": 2}, {"id": None, "v": 3}]),
        ("OR IGNORE", "v", [{"id": 2, "v": 1}, {"id": 2, "v": 2}, {"id": 1, "v": 3}]),
        ("OR IGNORE", "v", [{"v": 1}, {"v": 1}, {"v": 2}]),
        ("OR REPLACE", "v", [{"id": 2, "v": 1}, {"id": 2, "v": 2}]),
        ("", COUNT, [{"v": 1}, {"v": 2}, {"v": 3}]),
    ],
)
def test_sorted_returning_gives_the_rows_of_sqlite(db, url, prefix, returned, rows):
    def insert_with(url):
        table = item_table()
        insert = sa.insert(table).prefix_with(prefix) if prefix else sa.insert(table)
        columns = table.c.id, sa.literal_column(returned)
        with sa.create_engine(url).begin() as connection:
            connection.exec_driver_sql("CREATE TABLE item (id INTEGER PRIMARY KEY, v UNIQUE)")
            result = connection.execute(
                insert.returning(*columns, sort_by_parameter_order=True), rows
            )
            return result.all(), connection.execute(sa.select(table)).all()

    assert insert_with(url) == insert_with("sqlite://")


def test_the_token_is_in_no_repr_log_or_error(login, url, caplog):
    caplog.set_level(logging.DEBUG, "sqlalchemy")
    engine = sa.create_engine(url, echo="debug", echo_pool="debug")
    with pytest.raises(sa.exc.OperationalError) as failed, engine.connect() as connection:
        connection.execute(sa.text("SELECT * FROM missing"))
    with pytest.raises(sa.exc.ArgumentError) as refused:
        sa.create_engine(f"sqlite+stockade://db1?token={login['token']}")
    assert "missing" in caplog.text
    assert login["token"] not in f"{engine!r}{engine.url}{failed.value}{refused.value}{caplog.text}"


MIGRATION = """
from alembic import op

revision, down_revision = "rebuild", None


def upgrade():
    with op.batch_alter_table("author") as batch:
        batch.alter_column("photo", nullable=False)
"""


def test_alembic_rebuilds_a_parent_with_the_option_of_the_guide(db, url, tmp_path):
    Base.metadata.create_all(sa.create_engine(url))
    db.executescript("INSERT INTO author VALUES (1, 'Ada', x''); INSERT INTO book VALUES (1, 1)")
    config = Config(tmp_path / "alembic.ini")
    config.set_main_option("script_location", str(tmp_path / "migrations"))
    command.init(config, str(tmp_path / "migrations"))
    (tmp_path / "migrations/versions/rebuild.py").write_text(MIGRATION)

    def upgrade(options):
        config.set_main_option("sqlalchemy.url", f"{url}&{options}")
        command.upgrade(config, "head")

    config.set_main_option("sqlalchemy.url", url)
    command.ensure_version(config)
    assert db.execute("SELECT * FROM alembic_version").fetchall() == []
    # The failure leaves nothing, not even the copy, so the next attempt works.
    with pytest.raises(sa.exc.IntegrityError, match=r"rows of book.*foreign_keys=false"):
        upgrade("foreign_keys=true")
    assert db.execute("SELECT * FROM sqlite_schema WHERE name LIKE '%tmp%'").fetchall() == []
    upgrade("foreign_keys=false")
    assert db.execute("SELECT * FROM book").fetchall() == [(1, 1)]
    assert db.execute("SELECT * FROM alembic_version").fetchall() == [("rebuild",)]
    with pytest.raises(sqlite3.IntegrityError, match="NOT NULL"):
        db.execute("UPDATE author SET photo = NULL")
