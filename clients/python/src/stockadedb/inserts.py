"""Decides whether the rows of `add_all` may share one INSERT.

With SQLite, SQLAlchemy sends a statement for each row whose key it needs back. Here each would be a
round trip while other writes wait. But in a shared INSERT, no value can see the earlier rows.
"""

import re
from typing import Any

from .statement import Statement

#: The words of values that cannot depend on the database: parameters, literals, and the functions
#: that usual types and defaults have.
_INDEPENDENT_WORD = re.compile(
    r"[-+?,().] | \d+ | '.*' | NULL | TRUE | FALSE | CURRENT_(DATE|TIME|TIMESTAMP)"
    r"| DATE | TIME | DATETIME | STRFTIME | UNIXEPOCH | JSONB?",
    re.DOTALL | re.VERBOSE,
)


def may_share_insert(sql: str, table: Any, insert: Any) -> bool:
    """Whether that certainly gives the same rows. `insert` is SQLAlchemy's `_InsertManyValues`."""
    words = Statement(sql).words
    returned = words[words.index("RETURNING") :]
    values = Statement(insert.single_values_expr).words
    return (
        # There is no WITH, and no prefix such as OR IGNORE.
        words[:2] == ["INSERT", "INTO"]
        and all(map(_INDEPENDENT_WORD.fullmatch, values))
        and not {"(", "IN"}.intersection(returned)
        and _can_match_rows(table, insert)
    )


def _can_match_rows(table: Any, insert: Any) -> bool:
    """SQLite may store another integer key than the one supplied, as for "7" or None."""
    sentinels = {column.name for column in insert.sentinel_columns}
    key = table.autoincrement_column
    if key is None or key.name not in sentinels:
        return not insert.implicit_sentinel
    return all(column.name != key.name for column, *_ in insert.insert_crud_params)
