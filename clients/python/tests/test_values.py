"""Every value comes back as it was sent. test/clients/values.long.test.ts also uses an old node."""

import math

from hypothesis import example, given
from hypothesis import strategies as st

EDGES = [
    *(sign * n for sign in (1, -1) for n in (0, 2**53 - 1, 2**53, 2**53 + 1, 2**63 - 1)),
    *(sign * x for sign in (1, -1) for x in (0.0, 5.0, 0.5, 1e21, 1e-7, 5e-324, math.inf)),
    *(None, -(2**63), "", "5", '\0\n"\\\u2028😀', '{"type":"null"}', b"", b"\xff"),
]
VALUES = st.one_of(
    st.sampled_from(EDGES),
    st.integers(-(2**63), 2**63 - 1),
    st.floats(allow_nan=False),
    st.text(),
    st.binary(),
)


@given(values=st.lists(VALUES, min_size=1, max_size=6))
@example(values=EDGES)
def test_a_value_keeps_its_type_and_its_digits(db, values):
    places = ",".join("?" * len(values))
    for sql in f"SELECT {places}", f"INSERT INTO t DEFAULT VALUES RETURNING {places}":
        # `repr` tells 5 from 5.0, and 0.0 from -0.0.
        assert repr(db.execute(sql, values).fetchall()) == repr([tuple(values)])
    db.commit()
