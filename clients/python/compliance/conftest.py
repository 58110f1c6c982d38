"""Sets up SQLAlchemy's compliance suite for dialects, as its README.dialects.rst describes."""

import pytest

pytest.register_assert_rewrite("sqlalchemy.testing.assertions")

from sqlalchemy.dialects.sqlite import provision as _  # noqa: E402, F401
from sqlalchemy.testing import provision  # noqa: E402
from sqlalchemy.testing.plugin.pytestplugin import *  # noqa: E402, F403

_attach_test_schema = provision.post_configure_engine.fns["sqlite"]


@provision.post_configure_engine.for_db("sqlite")
def _configure(url, engine, follower_ident):
    if engine.driver != "stockade":
        _attach_test_schema(url, engine, follower_ident)
