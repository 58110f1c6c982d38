"""SQL for the aggregates that Django adds to SQLite. Each takes a value and a FILTER clause."""

from collections.abc import Callable


def _variance(value: str, clause: str, lost_degrees: int) -> str:
    """Takes two passes over a JSON array of the values.

    The difference of two sums of squares would cancel to noise if the values are close together.
    Subtracting the least value also keeps integers beyond 2^53 exact. The mean has a table of its
    own, because SQLite would compute it again for each value.
    """
    count = f"count({value}) {clause}"
    values = f"'[' || group_concat(nullif(quote({value}), 'NULL')) {clause} || ']'"
    deviation = "(value - _least - _mean)"
    deviations = (
        f"WITH _list (_json, _least) AS MATERIALIZED (SELECT {values}, min({value}) {clause}), "
        "_centered AS MATERIALIZED "
        "(SELECT *, (SELECT avg(value - _least) FROM json_each(_json)) AS _mean FROM _list) "
        f"SELECT avg({deviation} * {deviation}) FROM _centered, json_each(_json)"
    )
    # The counts make the statement an aggregate even if the value refers to no column.
    return f"({deviations}) * (1.0 * {count} / nullif({count} - {lost_degrees}, 0))"


def _bitwise(condition: str) -> Callable[[str, str], str]:
    """A bit is set if the number of values that have it meets the condition.

    Each half of a sum counts one bit, and SQLite computes equal aggregates once.
    """

    def sql(value: str, clause: str) -> str:
        def is_set(bit: int) -> str:
            halves = f"sum({value} >> {bit % 32} & {2**32 + 1}) {clause}"
            ones = f"({halves} >> {bit // 32 * 32} & {2**32 - 1})"
            return condition.format(ones=ones, all=f"count({value}) {clause}")

        return " | ".join(f"(({is_set(bit)}) << {bit})" for bit in range(64))

    return sql


FUNCTIONS: dict[str, Callable[[str, str], str]] = {
    "ANY_VALUE": lambda value, clause: f"min({value}) {clause}",
    "BIT_AND": _bitwise("{ones} = {all}"),
    "BIT_OR": _bitwise("{ones} > 0"),
    "BIT_XOR": _bitwise("{ones} & 1"),
    "STDDEV_POP": lambda value, clause: f"sqrt({_variance(value, clause, 0)})",
    "STDDEV_SAMP": lambda value, clause: f"sqrt({_variance(value, clause, 1)})",
    "VAR_POP": lambda value, clause: _variance(value, clause, 0),
    "VAR_SAMP": lambda value, clause: _variance(value, clause, 1),
}

#: The SQL of these aggregates in a subquery.
SUBQUERIES = {"STDDEV_POP", "STDDEV_SAMP", "VAR_POP", "VAR_SAMP"}
