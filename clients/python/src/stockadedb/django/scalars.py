"""SQL for the functions on text and numbers that Django adds to SQLite."""

from collections.abc import Callable

from .refusal import refusing_sql

_PIECE_CHARACTERS = 16


def _whole_text(text: str) -> str:
    """SQLite's `length` and `substr` stop at the first null character."""
    return f"iif(instr({text}, char(0)), {refusing_sql('this function with U+0000')}, {text})"


def _repeat(text: str, count: str) -> str:
    return f"iif({count} IS NULL, NULL, replace(hex(zeroblob({count})), '00', {text}))"


def _cut(text: str, length: str, padded: str) -> str:
    """As in a slice of Python, a negative length counts from the end."""
    size = f"iif({length} < 0, max(length({text}) + {length}, 0), {length})"
    return f"substr({_whole_text(padded)}, 1, {size})"


def _lpad(text: str, length: str, fill: str) -> str:
    padding = _repeat(_whole_text(fill), length)
    return _cut(text, length, f"substr({padding}, 1, max({length} - length({text}), 0)) || {text}")


def _rpad(text: str, length: str, fill: str) -> str:
    return _cut(text, length, f"{text} || {_repeat(fill, length)}")


def _reverse(text: str) -> str:
    """A step of a recursion costs far more than a character, so each reverses a piece."""

    def piece(rest: str) -> str:
        characters = (f"substr({rest}, {at}, 1)" for at in range(_PIECE_CHARACTERS, 0, -1))
        return f"concat({', '.join(characters)})"

    return (
        f"CASE WHEN length({_whole_text(text)}) <= {_PIECE_CHARACTERS} THEN {piece(text)} ELSE ("
        f"WITH RECURSIVE _reversal (_rest, _done) AS (SELECT {text}, '' UNION ALL "
        f"SELECT substr(_rest, {_PIECE_CHARACTERS + 1}), {piece('_rest')} || _done "
        "FROM _reversal WHERE length(_rest)) "
        "SELECT _done FROM _reversal WHERE length(_rest) = 0) END"
    )


def _uuid4() -> str:
    """The bits that are not random are the version and the variant."""
    high = f"(random() & ~{0xF000}) | {0x4000}"
    low = f"(random() & {2**62 - 1}) | (1 << 63)"
    return f"printf('%016x%016x', {high}, {low})"


FUNCTIONS: dict[str, Callable[..., str]] = {
    "BITXOR": lambda left, right: f"({left} | {right}) & ~({left} & {right})",
    "COT": lambda angle: f"iif(tan({angle}) = 0, {refusing_sql('COT of 0')}, 1 / tan({angle}))",
    "LPAD": _lpad,
    "RAND": lambda: f"(random() & {2**53 - 1}) / {2**53}.0",
    "REPEAT": _repeat,
    "REVERSE": _reverse,
    "RPAD": _rpad,
    "UUIDV4": _uuid4,
}

#: The SQL of these has its argument in a subquery.
SUBQUERIES = {"REVERSE"}
