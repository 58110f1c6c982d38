"""`OLD_DATABASE` has the settings of the source, as JSON."""

import json
import os

_login = {name: os.environ[f"DATABASE_{name.upper()}"] for name in ("urls", "token", "ca")}
DATABASES = {
    "default": {"ENGINE": "stockadedb.django", "OPTIONS": _login},
    "old": json.loads(os.environ["OLD_DATABASE"]),
}
INSTALLED_APPS = [
    "django.contrib.auth",
    "django.contrib.contenttypes",
    "stockadedb.django",
    "library",
]
DEFAULT_AUTO_FIELD = "django.db.models.AutoField"
SECRET_KEY = "only for tests"
TIME_ZONE = "Europe/Berlin"
