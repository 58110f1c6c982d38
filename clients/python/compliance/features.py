"""Tells the suite what SQLite can do, and the two things of those that Stockade cannot."""

from sqlalchemy.testing import exclusions
from sqlalchemy.testing.requirements import SuiteRequirements


def _unless_stockade(reason):
    return property(lambda _: exclusions.skip_if("sqlite+stockade", reason))


_NO_ATTACH = _unless_stockade("documented: there is no ATTACH")
_SHORT_TEMP = _unless_stockade("documented: TEMP objects last for one transaction")


class Requirements(SuiteRequirements):
    schemas = _NO_ATTACH
    # A further engine for `sqlite3` would lack the attached schema.
    independent_connections = property(lambda _: exclusions.skip_if("sqlite+pysqlite"))
    temp_table_reflection = temp_table_names = has_temp_table = _SHORT_TEMP
    temporary_tables = temporary_views = create_temp_table_as = _SHORT_TEMP


# The suite assumes that a dialect lacks these.
for _name in [
    "autocommit",
    "check_constraint_reflection",
    "computed_columns",
    "computed_columns_reflect_persisted",
    "computed_columns_stored",
    "computed_columns_virtual",
    "create_table_as",
    "ctes",
    "date_historic",
    "datetime_historic",
    "datetime_literals",
    "except_",
    "foreign_key_constraint_name_reflection",
    "foreign_key_constraint_option_reflection_ondelete",
    "foreign_key_constraint_option_reflection_onupdate",
    "index_ddl_if_exists",
    "indexes_with_expressions",
    "infinity_floats",
    "inline_check_constraint_reflection",
    "intersect",
    "isolation_level",
    "json_type",
    "nullsordering",
    "order_by_col_from_union",
    "reflect_table_options",
    "reflects_pk_names",
    "regexp_match",
    "savepoints",
    "server_defaults",
    "skip_autocommit_rollback",
    "table_ddl_if_exists",
    "tuple_in",
    "unicode_ddl",
    "union",
    "update_from",
    "views",
    "window_functions",
]:
    setattr(Requirements, _name, property(lambda _: exclusions.open()))
