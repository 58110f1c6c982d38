"""Refuses what cannot be computed exactly as Django's own backend does."""

import re
import sqlite3

_CODE = "STOCKADE_NOT_SUPPORTED"


def not_supported(subject: str) -> sqlite3.NotSupportedError:
    return sqlite3.NotSupportedError(
        f"Stockade does not support {subject}; compute it in Python (docs/guides/django.md#limits)"
    )


def refusing_sql(subject: str) -> str:
    """For what only the value in a row reveals. SQLite quotes an invalid path in its error."""
    return f"json_extract('0', '{_CODE}({subject})')"


def refusal_in(error: sqlite3.Error) -> sqlite3.NotSupportedError | None:
    """The refusal, if `refusing_sql` has caused the error."""
    found = re.search(rf"'{_CODE}\((.+)\)'", str(error))
    return None if found is None else not_supported(found[1])
