"""Finds the tables whose foreign keys a migration may have broken."""

import re

from ..session import Session
from ..statement import Statement

#: Each matches the first words of a statement, which U+0000 separates, as no name has it.
_NAME = r"(?:[^\0]+\0\.\0)?(?P<name>[^\0]+)"
_CHANGE = re.compile(
    r"(?:(?:INSERT|REPLACE|UPDATE|DELETE)\0(?:OR\0\w+\0)?(?:INTO\0|FROM\0)?"
    r"|(?:CREATE|ALTER|DROP)\0(?:\w+\0)??(?:TABLE|INDEX|VIEW)\0(?:IF\0(?:NOT\0)?EXISTS\0)?)" + _NAME
)
_HEAD_WORDS_MAX = 10

_ATTACHMENTS = "SELECT type, name, tbl_name FROM sqlite_schema WHERE type IN ('index', 'trigger')"
_REFERENCES = """
    SELECT DISTINCT child.name, reference."table"
    FROM sqlite_schema AS child, pragma_foreign_key_list(child.name) AS reference
    WHERE child.type = 'table' AND child.sql NOT LIKE 'CREATE VIRTUAL %'"""


class ChangedTables:
    """Create it before the migration's first statement, and let it `note` each."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self._attachments = session.read_outside_transaction(_ATTACHMENTS)
        #: Of tables and indexes, in upper case.
        self._names: set[str] = set()
        self._are_known = True

    def note(self, statement: Statement) -> None:
        if not statement.may_write or statement.verb in ("PRAGMA", "ANALYZE", "VACUUM", "REINDEX"):
            return
        change = _CHANGE.match("\0".join(statement.words[:_HEAD_WORDS_MAX]))
        if change is None:
            self._are_known = False
        elif not (statement.verb == "CREATE" and "INDEX" in statement.words[1:3]):
            self._names.add(_unquoted(change["name"]))
            if statement.verb == "ALTER" and statement.words[-3:-1] == ["RENAME", "TO"]:
                self._names.add(_unquoted(statement.words[-1]))

    def to_check(self) -> list[str] | None:
        """The changed tables and their children. None if any table may have changed."""
        names = set(self._names)
        # A key may need the index that was dropped.
        for kind, name, table in self._attachments:
            if kind == "index" and name.upper() in self._names:
                names.add(table.upper())
        has_trigger = any(
            kind == "trigger" and table.upper() in self._names
            for kind, _, table in self._attachments
        )
        if has_trigger or not self._are_known:
            return None
        if not names:
            return []
        query = Statement(_REFERENCES)
        [result] = self._session.run([(query, query.bind())])
        return sorted({pair[0] for pair in result["rows"] if names & set(map(str.upper, pair))})


def _unquoted(word: str) -> str:
    quote = word[0]
    if quote == "[":
        return word[1:-1]
    return word[1:-1].replace(2 * quote, quote) if quote in "\"'`" else word
