"""What the cluster supports, and the tests of Django's own suite that it cannot pass."""

import sqlite3

import django
from django.db.backends.sqlite3 import features

from .lists import PARAMETERS_MAX

_SKIPS = {
    "NotSupportedError: the server has no hash functions.": {
        f"db_functions.text.test_{name.lower()}.{name}Tests.{test}"
        for name in ("MD5", "SHA1", "SHA224", "SHA256", "SHA384", "SHA512")
        for test in ("test_basic", "test_transform")
    },
    "OperationalError: the test reads a column that is missing, which SQLite takes for a string.": {
        "schema.tests.SchemaTests.test_autofield_to_o2o",
    },
    "IntegrityError: rowids end at 2^63 - 2^32 - 1.": {
        "model_fields.test_autofield.BigAutoFieldTests.test_documented_range",
        *(
            f"model_fields.test_autofield.{size}AutoFieldTests.test_backend_range_{test}"
            for size in ("", "Big", "Small")
            for test in ("max_value_lookups", "save")
        ),
    },
}
if django.VERSION >= (6, 1):
    _SKIPS["NotSupportedError: a regular expression must be known before the statement runs."] = {
        "expressions.tests.BasicExpressionsTests.test_lookups_subquery",
    }


class DatabaseFeatures(features.DatabaseFeatures):
    #: Django's own would ask in a transaction, once in each thread.
    supports_json_field = True
    supports_regex_backreferencing = False
    supports_uuid7_function = False

    @property
    def max_query_params(self) -> int:
        return int(super().max_query_params) if self.connection.is_local else PARAMETERS_MAX

    @property
    def supports_aggregate_order_by_clause(self) -> bool:
        return not self.connection.is_local or sqlite3.sqlite_version_info >= (3, 44)

    @property
    def django_test_skips(self) -> dict[str, set[str]]:
        return {**super().django_test_skips, **_SKIPS}
