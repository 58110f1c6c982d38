"""Fits a statement with long lists after IN into the server's limit on parameters."""

import json
import re
import sqlite3
from collections.abc import Sequence
from typing import Any

from ..errors import error_from
from ..statement import TOKEN

PARAMETERS_MAX = 32_766

#: The other tokens are matched so that nothing in a literal or a comment counts.
_LIST_OR_TOKEN = re.compile(
    rf"(?P<list>(?i:IN)\s*\(\?(?:,\s*\?)*+\)) | {TOKEN.pattern}", TOKEN.flags
)


def with_packed_lists(sql: str, parameters: Sequence[Any]) -> tuple[str, list[Any]]:
    """Sends each list of integers and texts as one parameter.

    Raises:
        OperationalError: there are still too many.
    """
    packed: list[Any] = []
    position = 0

    def pack(match: re.Match[str]) -> str:
        nonlocal position
        count = match[0].count("?") if match["list"] or match[0] == "?" else 0
        values = parameters[position : position + count]
        position += count
        adapted = [sqlite3.adapt(value, sqlite3.PrepareProtocol, value) for value in values]
        if count < 2 or not all(map(_survives_json, adapted)):
            packed.extend(values)
            return match[0]
        packed.append(json.dumps(adapted, ensure_ascii=False, separators=(",", ":")))
        # Like the items of a list, the result of the plus sign has no affinity.
        return "IN (SELECT +value FROM json_each(?))"

    sql = _LIST_OR_TOKEN.sub(pack, sql)
    if position != len(parameters):
        raise sqlite3.ProgrammingError("Incorrect number of bindings supplied.")
    if len(packed) > PARAMETERS_MAX:
        raise error_from(
            "SQLITE_ERROR",
            f"too many SQL variables: the statement has {len(packed):,}, "
            f"and the limit is {PARAMETERS_MAX:,}; send the values in several statements",
        )
    return sql, packed


def _survives_json(value: object) -> bool:
    if isinstance(value, int):
        return -(2**63) <= value < 2**63
    return value is None or isinstance(value, str)
