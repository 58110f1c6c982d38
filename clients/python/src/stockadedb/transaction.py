"""What a session knows about its transaction, and the statements that control one."""

import re
import sqlite3
from dataclasses import dataclass, field
from typing import Any, Literal

from .protocol import Stmt
from .statement import Statement

# These match the words of a statement, with one space between them.
BEGIN = re.compile(
    r"BEGIN( CONCURRENT)?( DEFERRED| IMMEDIATE| EXCLUSIVE)?( TRANSACTION)?( READONLY)?"
)
END = re.compile(r"(COMMIT|END|ROLLBACK)(?: TRANSACTION)?")
SAVEPOINT = re.compile(
    r"(SAVEPOINT|RELEASE|ROLLBACK)(?:(?: TRANSACTION)? TO)?(?: SAVEPOINT)? ['\"`\[]?(.+?)['\"`\]]?"
)
SETTING = re.compile(
    r"PRAGMA (?:\S+ \. )?['\"`\[]?"
    r"(FOREIGN_KEYS|DEFER_FOREIGN_KEYS|RECURSIVE_TRIGGERS|LEGACY_ALTER_TABLE)['\"`\]]? [=(] .+"
)

#: A `late` transaction reads outside a transaction of the server until its first write.
#: A `standing` one is the one that is always open with `autocommit=False`.
#: One that is `for_reads` exists only because `concurrently` begins before a read.
Kind = Literal["plain", "late", "standing", "for_reads"]


@dataclass(eq=False)
class Transaction:
    #: It is sent with the first statement, so that no other write waits for a round trip.
    begin: str
    kind: Kind = "plain"
    #: None until the server has opened the transaction.
    baton: str | None = None
    #: The process that has sent BEGIN. If a fork committed with its copy of the baton, this process
    #: would hear that nothing was committed.
    owner: object = None
    #: Outermost first. After BEGIN the first is None, so that no RELEASE commits.
    savepoints: list[str | None] = field(default_factory=list)
    #: Of a late transaction. They are sent with BEGIN.
    unsent_savepoints: list[Stmt] = field(default_factory=list)
    has_written: bool = False
    #: Set if the transaction has ended on the server. Each statement raises it until the rollback,
    #: because the rest of the transaction must not commit without its beginning.
    failure: sqlite3.Error | None = None
    notes: dict[str, Any] = field(default_factory=dict)

    @property
    def is_sent(self) -> bool:
        return bool(self.baton or self.failure)

    @property
    def is_only_for_reads(self) -> bool:
        """Whether the program does not know of it, and so will not end it."""
        return self.kind == "for_reads" and not (self.has_written or any(self.savepoints))


def is_control(statement: Statement) -> bool:
    """Whether a statement must go to `Session.control` instead of `Session.run`."""
    verbs = ("BEGIN", "COMMIT", "END", "ROLLBACK", "SAVEPOINT", "RELEASE")
    return statement.verb in verbs or (
        statement.verb == "PRAGMA" and SETTING.fullmatch(" ".join(statement.words)) is not None
    )


def is_begin(statement: Statement) -> bool:
    return statement.verb == "BEGIN" and BEGIN.fullmatch(" ".join(statement.words)) is not None


def foreign_keys_value(statement: Statement) -> bool | None:
    """What a `PRAGMA foreign_keys` sets, by SQLite's rules. None for any other statement."""
    setting = statement.verb == "PRAGMA" and SETTING.fullmatch(" ".join(statement.words))
    if not setting or setting[1] != "FOREIGN_KEYS":
        return None
    return re.search(r" [=(] (\+ )?['\"`\[]?((ON|YES|TRUE)\b|0*[1-9])", setting[0]) is not None
