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
from typing import Any, Literal

_parser = importlib.import_module("re._parser")
_compiler = importlib.import_module("re._compiler")

#: RE2's limit on the product of the counts of nested repeats. A larger repeat is sent in parts.
_RE2_REPEATS_MAX = 1000
#: For the same product. The server compiles a copy of the repeated part for each.
_REPEATS_MAX = 10_000
_REPEATS = ("MAX_REPEAT", "MIN_REPEAT")
_CATEGORIES = {
    f"CATEGORY_{negation}{name}": rf"\{letter.upper() if negation else letter}"
    for name, letter in (("DIGIT", "d"), ("SPACE", "s"), ("WORD", "w"))
    for negation in ("", "NOT_")
}

#: An operation of the parser, and its operand.
Item = tuple[Any, Any]
#: What a part of a pattern can have at one of its ends. "nothing" is the end of an empty match.
Edge = Literal["word", "other", "nothing"]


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


def unsupported_pattern(part: str) -> sqlite3.NotSupportedError:
    return sqlite3.NotSupportedError(
        f"Stockade does not support a regular expression with {part}; compute it in Python "
        "(docs/guides/python.md#regular-expressions)"
    )


def _sequence(items: Sequence[Item], flags: int, is_first: bool, is_last: bool) -> str:
    """At the edges of the pattern, an assertion may consume the character that it looks at."""
    items, parts = list(items), []
    # There, a part such as `.*` does not decide whether a text has a match.
    while is_first and items and _is_optional(*items[0]):
        del items[0]
    while is_last and items and _is_optional(*items[-1]):
        del items[-1]
    for at, (operation, operand) in enumerate(items):
        begins, ends = is_first and at == 0, is_last and at == len(items) - 1
        if operation.name != "AT":
            parts.append(_item(operation.name, operand, flags, begins, ends))
        elif operand.name != "AT_BOUNDARY" or flags & re.ASCII:
            parts.append(_anchor(operand.name, flags, ends))
        else:
            before, after = _edges(items[:at], flags, -1), _edges(items[at + 1 :], flags, 1)
            parts.append(_boundary(before, after, begins, ends))
    return "".join(parts)


def _is_optional(operation: Any, operand: Any) -> bool:
    return operation.name in _REPEATS and operand[0] == 0


def _boundary(before: set[Edge], after: set[Edge], is_first: bool, is_last: bool) -> str:
    r"""Replaces `\b`, if the pattern says on which side of it the word is."""
    if len(before) == len(after) == 1 and before | after == {"word", "other"}:
        return ""
    inside = after if is_first else before if is_last else set()
    if inside == {"word"}:
        end_of_text = r"\A" if is_first else r"\z"
        return f"(?:{end_of_text}|[{_category('CATEGORY_NOT_WORD', False)}])"
    if inside == {"other"}:
        return f"[{_category('CATEGORY_WORD', False)}]"
    raise unsupported_pattern(r"\b where a word could be on either side")


def _edges(items: Sequence[Item], flags: int, step: int) -> set[Edge]:
    """What the items can begin with, or end with if `step` is -1."""
    edges: set[Edge] = set()
    for item in list(items)[::step]:
        own = _edges_of_item(item, flags, step)
        edges |= own - {"nothing"}
        if "nothing" not in own:
            return edges
    return edges | {"nothing"}


def _edges_of_item(item: Item, flags: int, step: int) -> set[Edge]:
    name, operand = item[0].name, item[1]
    if name in ("LITERAL", "NOT_LITERAL", "IN", "ANY"):
        matcher = _compiler.compile(_parser.SubPattern(_parser.State(), [item]), flags)
        return {edge for edge, all in _words_and_others().items() if matcher.search(all)}
    if name == "BRANCH":
        return {edge for one in operand[1] for edge in _edges(one, flags, step)}
    if name == "SUBPATTERN":
        return _edges(operand[3], _flags_of_group(operand, flags), step)
    if name in _REPEATS:
        edges = _edges(operand[2], flags, step)
        return edges if operand[0] else edges | {"nothing"}
    return {"nothing"}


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
        raise unsupported_pattern(r"\B, or $ before its end")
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
        return f"(?:{_sequence(operand[3], _flags_of_group(operand, flags), is_first, is_last)})"
    if name in _REPEATS:
        return _repeat(operand, flags)
    raise unsupported_pattern("a backreference, a lookaround or an atomic group")


def _flags_of_group(group: Any, flags: int) -> int:
    _, added, removed, _ = group
    # Each of these two replaces the other.
    flags &= ~(re.ASCII | re.UNICODE) if added & (re.ASCII | re.UNICODE) else -1
    return int((flags | added) & ~removed)


def _repeat(repeat: Any, flags: int) -> str:
    """Writes `x{1,1500}` as `x{1,1000}x{0,500}`."""
    least, most, items = repeat
    count, inner_count = _count_of(repeat), _repeat_count(items)
    if count * inner_count > _REPEATS_MAX:
        raise unsupported_pattern(f"more than {_REPEATS_MAX} repeats")
    group = f"(?:{_sequence(items, flags, False, False)})"
    size, parts = max(_RE2_REPEATS_MAX // inner_count, 1), []
    while count > size:
        parts.append(f"{group}{{{min(least, size)},{size}}}")
        least, count = max(least - size, 0), count - size
    return f"{''.join(parts)}{group}{{{least},{'' if most == _parser.MAXREPEAT else count}}}"


def _count_of(repeat: Any) -> int:
    least, most, _ = repeat
    return int(least if most == _parser.MAXREPEAT else most)


def _repeat_count(items: Sequence[Item]) -> int:
    """The largest product of the counts of nested repeats."""
    counts = [1]
    for operation, operand in items:
        if operation.name == "BRANCH":
            counts += map(_repeat_count, operand[1])
        elif operation.name == "SUBPATTERN":
            counts.append(_repeat_count(operand[3]))
        elif operation.name in _REPEATS:
            counts.append(max(_count_of(operand), 1) * _repeat_count(operand[2]))
    return max(counts)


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


@functools.cache
def _words_and_others() -> dict[Edge, str]:
    characters = _all_characters()
    return {"word": re.sub(r"\W+", "", characters), "other": re.sub(r"\w+", "", characters)}


def _all_characters() -> str:
    return "".join(map(chr, range(sys.maxunicode + 1)))
