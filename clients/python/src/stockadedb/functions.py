"""Accepts the functions and collations that a program registers, though none of them can run.

Libraries such as peewee register some whenever they connect, and most programs never call them.
"""

import re
import sqlite3
import warnings
from typing import Literal

from .session import Session

Kind = Literal["function", "collation"]

_MISSING = re.compile(r"no such (function|collation)(?: sequence)?: (.+)")

#: The lower-case names that each cluster has, by its URLs. A program may connect for each request.
_server_names: dict[tuple[tuple[str, ...], Kind], set[str]] = {}


class Registrations:
    """The names that were registered with one connection."""

    def __init__(self, urls: tuple[str, ...]) -> None:
        self._urls = urls
        self._names: set[tuple[str, str]] = set()

    def add(self, session: Session, kind: Kind, name: str) -> None:
        """Warns if the server has that name, because SQL would then call the server's own.

        Raises what a query does. Only the first call of a process sends one.
        """
        # As in `sqlite3`, a name must be valid Unicode.
        name.encode()
        if (self._urls, kind) not in _server_names:
            rows = session.read_outside_transaction(f"SELECT lower(name) FROM pragma_{kind}_list")
            _server_names[self._urls, kind] = {known for (known,) in rows}
        self._names.add((kind, name.lower()))
        if name.lower() in _server_names[self._urls, kind]:
            message = f"Python cannot run on the server, so SQL uses its own {kind} {name}"
            warnings.warn(message, RuntimeWarning, stacklevel=4)

    def explain(self, error: sqlite3.Error) -> None:
        """Extends the message of an error about a name that is registered."""
        missing = _MISSING.fullmatch(str(error))
        if missing and (missing[1], missing[2].lower()) in self._names:
            error.args = (f"{error} (it is registered, but Python cannot run on the server)",)
