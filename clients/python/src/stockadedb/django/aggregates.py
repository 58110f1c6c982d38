"""SQL for the aggregates that Django adds to SQLite. Each takes a value and a FILTER clause."""

from collections.abc import Callable


def _variance(value: str, clause: str, lost_degrees: int) -> str:
    """Takes two passes over a JSON array of the values.

    The difference of two sums of squares would cancel to noise if the values are close together.
    Subtracting the first value also keeps integers beyond 2^53 exact.
    """
    count = f"count({value}) {clause}"
    deviations = (
        "WITH _list (_json) AS MATERIALIZED "
        f"(SELECT '[' || group_concat(nullif(quote({value}), 'NULL')) {clause} || ']'), "
        "_values (_v) AS MATERIALIZED "
        "(SELECT value FROM _list, json_each(_json)), "
        "_shifted (_d) AS (SELECT _v - (SELECT _v FROM _values LIMIT 1) FROM _values) "
        "SELECT avg(pow(_d - (SELECT avg(_d) FROM _shifted), 2)) FROM _shifted"
    )
    # The counts make the statement an aggregate even if the value refers to no column.
    return f"({deviations}) * (1.0 * {count} / nullif({count} - {lost_degrees}, 0))"


def _bitwise(function: str) -> Callable[[str, str], str]:
    return lambda value, clause: " | ".join(
        f"(({function}({value} >> {bit} & 1) {clause} & 1) << {bit})" for bit in range(64)
    )


FUNCTIONS: dict[str, Callable[[str, str], str]] = {
    "ANY_VALUE": lambda value, clause: f"min({value}) {clause}",
    "BIT_AND": _bitwise("min"),
    "BIT_OR": _bitwise("max"),
    "BIT_XOR": _bitwise("sum"),
    "STDDEV_POP": lambda value, clause: f"sqrt({_variance(value, clause, 0)})",
    "STDDEV_SAMP": lambda value, clause: f"sqrt({_variance(value, clause, 1)})",
    "VAR_POP": lambda value, clause: _variance(value, clause, 0),
    "VAR_SAMP": lambda value, clause: _variance(value, clause, 1),
}
