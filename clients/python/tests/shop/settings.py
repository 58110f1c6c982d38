"""The guide's settings, a replica, and Django's own backend for comparisons."""

import os
import pathlib
import re

_guide = pathlib.Path(__file__).parents[4].joinpath("docs/guides/django.md").read_text()
#: What the blocks of the guide define.
GUIDE = {}
exec("".join(re.findall(r"(?ms)^```python\n(.*?)^```", _guide)), GUIDE)

DATABASES = GUIDE["DATABASES"]
DATABASES["replica"] = {**DATABASES["default"], "TEST": {"MIRROR": "default"}}
DATABASES["own"] = {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}
if "TEST_FILE" in os.environ:
    DATABASES["default"]["TEST"] = {"NAME": os.environ["TEST_FILE"]}

INSTALLED_APPS = [
    *(
        f"django.contrib.{name}"
        for name in ["admin", "auth", "contenttypes", "messages", "sessions"]
    ),
    "shop",
]
MIDDLEWARE = [
    "django.contrib.sessions.middleware.SessionMiddleware",
    "django.contrib.auth.middleware.AuthenticationMiddleware",
    "django.contrib.messages.middleware.MessageMiddleware",
]
_processors = [
    "django.template.context_processors.request",
    "django.contrib.auth.context_processors.auth",
    "django.contrib.messages.context_processors.messages",
]
TEMPLATES = [
    {
        "BACKEND": "django.template.backends.django.DjangoTemplates",
        "APP_DIRS": True,
        "OPTIONS": {"context_processors": _processors},
    }
]
ALLOWED_HOSTS = ["*"]
DEFAULT_AUTO_FIELD = "django.db.models.AutoField"
PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]
ROOT_URLCONF = "shop.urls"
SECRET_KEY = "only for tests"
STATIC_URL = "static/"
TIME_ZONE = "Europe/Berlin"
