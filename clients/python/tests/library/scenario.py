"""Fills the alias `old` with a number of books, and copies it. A failed assertion ends it."""

import io
import sys
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from unittest import mock

import django
import pytest
from django.core.management import CommandError, call_command
from django.db import IntegrityError, connections, models

django.setup()

from library.models import Author, Book, Poet  # noqa: E402
from stockadedb.django.copying import source, target  # noqa: E402

NEW_YEAR = datetime(2020, 12, 31, 22, 59, 58, 5, UTC)
TRIGGER = "CREATE TRIGGER shout AFTER INSERT ON library_book BEGIN {}; END".format(
    "UPDATE library_author SET name = upper(name) WHERE id = new.author_id"
)


def output_of(*command, **options):
    call_command(*command, **options, stdout=(output := io.StringIO()), stderr=output)
    return output.getvalue()


def refusal():
    with pytest.raises(CommandError) as raised:
        output_of("copydata", "old")
    return str(raised.value)


def fill(book_count):
    """The last author is gone, so the sequence is ahead of the table."""
    authors = Author.objects.using("old")
    zoe = authors.create(name="Zoë", notes={"é": [1.5]}, photo=b"\0\xff", fee=Decimal("0.10"))
    poet = Poet.objects.using("old").create(
        name="null", notes=models.Value(None, models.JSONField())
    )
    poet.admires.add(zoe)
    authors.create(name="gone").delete()
    with mock.patch.object(Book._meta.get_field("printed"), "auto_now", False):
        for start in range(0, book_count, 10_000):
            Book.objects.using("old").bulk_create(
                Book(author=zoe, printed=NEW_YEAR + timedelta(0, second))
                for second in range(start, min(start + 10_000, book_count))
            )
    authors.update(favorite=book_count)


def fail_in_the_middle():
    insert = target.Target.insert

    def insert_some(self, model, rows):
        if model is Book and Book.objects.exists():
            raise KeyboardInterrupt
        insert(self, model, rows)

    with mock.patch.object(target.Target, "insert", insert_some), pytest.raises(KeyboardInterrupt):
        output_of("copydata", "old")


def main(book_count):
    source._STEP_ROWS_MAX, target._DELETED_ROWS_MAX = 7, 3
    output_of("migrate", database="old")
    assert "migrate --database default" in refusal()
    output_of("migrate")
    connections["default"].cursor().execute(TRIGGER)
    connections["old"].cursor().execute("CREATE TABLE legacy (a integer)")
    fill(book_count)

    own = Author.objects.create(name="own")
    assert "made: library_author. Nothing was changed" in refusal()
    own.delete()

    fail_in_the_middle()
    added = Book.objects.create(author_id=1)
    assert "made: library_book. Nothing was changed" in refusal()
    added.delete()
    if connections["old"].vendor == "postgresql":
        Author.objects.using("old").filter(id=1).update(fee=Decimal("12345678901234567.89"))
        assert "Author.fee has the value 12345678901234567.89" in refusal()
        Author.objects.using("old").filter(id=1).update(fee=None)
    else:
        with connections["old"].constraint_checks_disabled():
            Author.objects.using("old").filter(id=1).update(favorite=book_count + 1)
        assert "invalid foreign key" in refusal()
        Author.objects.using("old").filter(id=1).update(favorite=None)

    report = output_of("copydata", "old")
    assert f"library_book: {book_count} of {book_count} rows" in report and "legacy" in report
    assert output_of("dumpdata") == output_of("dumpdata", database="old")
    assert Author.objects.get(notes={"é": [1.5]}).name == "Zoë"
    assert Author.objects.filter(notes__isnull=True).count() == 1
    assert "Nothing was changed" in refusal()

    author = Author.objects.create(name="next")
    assert (author.id, Book.objects.create(author=author).id > book_count) == (5, True)
    assert Author.objects.get(id=5).name == "NEXT"
    with pytest.raises(IntegrityError):
        Book.objects.create(author_id=99)
    assert "stockadedb_copydata" not in connections["default"].introspection.table_names()


if __name__ == "__main__":
    main(int(sys.argv[1]))
