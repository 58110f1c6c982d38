"""Translates a regular expression from Python's syntax to that of RE2, which the server has.

The same text often means something else there: `\\w`, `\\d`, `\\s` and `\\b` know only ASCII, `$`
does not match before a final newline, and case is folded differently. So Python's own parser reads
the pattern, and Python's own matcher says which characters a class has.
"""

import functools
import importlib
import re
import sqlite3
import sys
from collections.abc import Sequence
from typing import Any

from .refusal import not_supported

_parser = importlib.import_module("re._parser")

#: RE2's limit.
_REPEATS_MAX = 1000
_CATEGORIES = {
    f"CATEGORY_{negation}{name}": rf"\{letter.upper() if negation else letter}"
    for name, letter in (("DIGIT", "d"), ("SPACE", "s"), ("WORD", "w"))
    for negation in ("", "NOT_")
}

#: An operation of the parser, and its operand.
Item = tuple[Any, Any]


@functools.lru_cache(128)
def re2_pattern(pattern: str) -> str:
    """Returns one that finds a match in exactly the same texts.

    Raises:
        NotSupportedError: RE2 has none, as for a backreference or a lookahead.
    """
    try:
        parsed = _parser.parse(pattern)
    except re.error as error:
        raise sqlite3.OperationalError(f"invalid regular expression: {error}") from None
    return _sequence(parsed, parsed.state.flags, is_first=True, is_last=True)


def _sequence(items: Sequence[Item], flags: int, is_first: bool, is_last: bool) -> str:
    """At the edges of the pattern, an assertion may consume the character that it looks at."""
    items, parts = list(items), []
    for at, (operation, operand) in enumerate(items):
        begins, ends = is_first and at == 0, is_last and at == len(items) - 1
        if operation.name != "AT":
            parts.append(_item(operation.name, operand, flags, begins, ends))
        elif operand.name != "AT_BOUNDARY" or flags & re.ASCII:
            parts.append(_anchor(operand.name, flags, ends))
        elif begins and _is_word_character(items[1:2]):
            parts.append(rf"(?:\A|[{_category('CATEGORY_NOT_WORD', False)}])")
        elif ends and _is_word_character(items[-2:-1]):
            parts.append(rf"(?:\z|[{_category('CATEGORY_NOT_WORD', False)}])")
        else:
            raise not_supported(r"\b in a regular expression, except around a word at its ends")
    return "".join(parts)


def _is_word_character(items: Sequence[Item]) -> bool:
    return any(operation.name == "LITERAL" and chr(code).isalnum() for operation, code in items)


def _anchor(name: str, flags: int, is_last: bool) -> str:
    is_multiline = flags & re.MULTILINE
    anchors = {
        "AT_BEGINNING": "(?m:^)" if is_multiline else r"\A",
        "AT_BEGINNING_STRING": r"\A",
        "AT_BOUNDARY": r"\b",
        "AT_END": "(?m:$)" if is_multiline else r"\n?\z" if is_last else None,
        "AT_END_STRING": r"\z",
    }
    if (anchor := anchors.get(name)) is None:
        raise not_supported(r"\B in a regular expression, or $ before its end")
    return anchor


def _item(name: str, operand: Any, flags: int, is_first: bool, is_last: bool) -> str:
    if name in ("LITERAL", "NOT_LITERAL"):
        return _class(_character(operand), flags, is_negated=name == "NOT_LITERAL")
    if name == "IN":
        return _set(operand, flags)
    if name == "ANY":
        return "(?s:.)" if flags & re.DOTALL else "."
    if name == "BRANCH":
        return f"(?:{'|'.join(_sequence(one, flags, is_first, is_last) for one in operand[1])})"
    if name == "SUBPATTERN":
        _, added, removed, items = operand
        flags &= ~re.ASCII if added & re.UNICODE else -1
        return f"(?:{_sequence(items, (flags | added) & ~removed, is_first, is_last)})"
    if name in ("MAX_REPEAT", "MIN_REPEAT"):
        least, most, items = operand
        is_open = most == _parser.MAXREPEAT
        if (least if is_open else most) <= _REPEATS_MAX:
            return (
                f"(?:{_sequence(items, flags, False, False)}){{{least},{'' if is_open else most}}}"
            )
    raise not_supported(
        "a regular expression with a backreference, a lookaround, an atomic group, "
        f"or more than {_REPEATS_MAX} repeats"
    )


def _set(members: Sequence[Item], flags: int) -> str:
    characters = categories = ""
    for kind, member in members:
        if kind.name == "LITERAL":
            characters += _character(member)
        elif kind.name == "RANGE":
            characters += "-".join(map(_character, member))
        elif kind.name == "CATEGORY":
            categories += _category(member.name, bool(flags & re.ASCII))
    return _class(characters, flags, members[0][0].name == "NEGATE", categories)


def _class(characters: str, flags: int, is_negated: bool, categories: str = "") -> str:
    if characters and flags & re.IGNORECASE:
        other_cases = re.findall(f"[{characters}]", _cased(), flags & (re.IGNORECASE | re.ASCII))
        characters += "".join(_character(ord(one)) for one in other_cases)
    return f"[{'^' if is_negated else ''}{characters}{categories}]"


def _character(code: int) -> str:
    """In a class, both Python and RE2 read this form."""
    return rf"\x{code:02x}" if code < 128 else chr(code)


@functools.cache
def _category(name: str, is_ascii: bool) -> str:
    """The content of a class, for this Python's version of Unicode."""
    runs = re.finditer(f"{_CATEGORIES[name]}+", _all_characters(), re.ASCII if is_ascii else 0)
    return "".join(rf"\x{{{run.start():x}}}-\x{{{run.end() - 1:x}}}" for run in runs)


@functools.cache
def _cased() -> str:
    return "".join(one for one in _all_characters() if one.lower() != one or one.upper() != one)


def _all_characters() -> str:
    return "".join(map(chr, range(sys.maxunicode + 1)))
