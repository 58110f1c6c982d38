"""Checks Alembic with sqlalchemy-libsql against a node. Arguments: HOST:PORT TOKEN."""

import os
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

import sqlalchemy as sa
from alembic import command
from alembic.config import Config
from sqlalchemy.orm import Session, declarative_base


def engine_for(token):
    return sa.create_engine(
        f"sqlite+libsql://{sys.argv[1]}?secure=true", connect_args={"auth_token": token}
    )


engine = engine_for(sys.argv[2])

ENVIRONMENT = """
from alembic import context

with context.config.attributes["engine"].connect() as connection:
    context.configure(connection=connection)
    with context.begin_transaction():
        context.run_migrations()
"""

CREATE = """
    key = sa.Column("id", sa.Integer, primary_key=True)
    op.create_table("author", key, sa.Column("name", sa.Text))
    reference = sa.ForeignKey("author.id", ondelete="CASCADE")
    op.create_table("book", sa.Column("author", sa.Integer, reference))
    op.execute("INSERT INTO author VALUES (1, 'Ada')")
    op.execute("INSERT INTO book VALUES (1), (1)")
"""

REBUILD = """
    with op.batch_alter_table("author") as batch:
        batch.alter_column("name", nullable=False)
"""

ADVICE = """
    op.get_bind().connection.executescript('PRAGMA foreign_keys=OFF; BEGIN')
    op.execute('DROP TABLE IF EXISTS "_alembic_tmp_author"')
"""


def upgrade(directory, *migrations):
    (directory / "env.py").write_text(ENVIRONMENT)
    (directory / "versions").mkdir(exist_ok=True)
    for number, body in enumerate(migrations):
        previous = f"r{number - 1}" if number else None
        (directory / "versions" / f"r{number}.py").write_text(
            "import sqlalchemy as sa\nfrom alembic import op\n"
            f"revision = 'r{number}'\ndown_revision = {previous!r}\ndef upgrade():{body}"
        )
    config = Config(attributes={"engine": engine})
    config.set_main_option("script_location", str(directory))
    command.upgrade(config, "head")


def state():
    with engine.connect() as connection:
        return (
            connection.scalar(sa.text("SELECT version_num FROM alembic_version")),
            connection.scalar(sa.text("SELECT count(*) FROM book")),
            sa.inspect(connection).get_columns("author")[1]["nullable"],
        )


with TemporaryDirectory() as name:
    try:
        upgrade(Path(name), CREATE, REBUILD)
        raise AssertionError("a rebuild with foreign keys on was accepted")
    except ValueError as error:
        for part in ["rows of book", "PRAGMA foreign_keys=OFF before BEGIN"]:
            assert part in str(error), error
    assert state() == ("r0", 2, True), state()
    upgrade(Path(name), CREATE, ADVICE + REBUILD)
    assert state() == ("r1", 2, False), state()


# Users with a list of tables. Reflection needs --schema, and nothing else does.
class Author(declarative_base()):
    __table__ = sa.Table(
        "author", sa.MetaData(), autoload_with=engine_for(os.environ["INSPECTOR_TOKEN"])
    )


clerk = engine_for(os.environ["CLERK_TOKEN"])
assert sa.inspect(clerk).has_table("author")
with Session(clerk) as session:
    session.add(Author(name="Bob"))
    session.get(Author, 1).name = "Eve"
    session.commit()
    session.delete(session.get(Author, 1))
    session.flush()
    session.rollback()
    assert session.scalars(sa.select(Author.name).order_by(Author.id)).all() == ["Eve", "Bob"]
print("alembic: all checks passed")
