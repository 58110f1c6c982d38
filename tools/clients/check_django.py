"""Checks Django with django-libsql-backend against a node. Arguments: URL TOKEN."""

import os
import sys

import django
from django.conf import settings
from django.core.management import call_command

settings.configure(
    DATABASES={
        "default": {"ENGINE": "django_libsql", "NAME": sys.argv[1], "AUTH_TOKEN": sys.argv[2]}
    },
    INSTALLED_APPS=[
        "django.contrib.contenttypes",
        "django.contrib.auth",
        "django.contrib.sessions",
    ],
    SECRET_KEY="only for this check",
)
django.setup()

from django.contrib.auth import authenticate
from django.contrib.auth.models import Group, Permission, User
from django.db import DatabaseError, IntegrityError, connection, transaction

call_command("migrate")
call_command("migrate", check_unapplied=True)

# Over HTTPS the backend ignores the errors of a batch, so look at what the migrations did.
with connection.cursor() as cursor:
    cursor.execute("SELECT sql FROM sqlite_schema WHERE name = 'auth_user'")
    assert '"first_name" varchar(150)' in cursor.fetchone()[0]
    cursor.execute("SELECT name FROM sqlite_schema WHERE name GLOB 'new__*'")
    assert cursor.fetchall() == []


def use_models():
    ada = User.objects.create_user("ada", password="secret")
    editors = Group.objects.create(name="editors")
    editors.permissions.add(Permission.objects.get(codename="change_user"))
    ada.groups.add(editors)
    assert authenticate(username="ada", password="secret").has_perm("auth.change_user")
    try:
        Group.objects.create(name="editors")
        raise AssertionError("a duplicate was accepted")
    except IntegrityError:
        pass
    ada.delete()
    editors.delete()
    assert User.objects.count() == 0
    with transaction.atomic():
        Group.objects.create(name="atomic")
    assert Group.objects.get(name="atomic").delete()


use_models()

# The same as a user with a list of tables, which lacks that of sessions.
connection.close()
connection.settings_dict["AUTH_TOKEN"] = os.environ["CLERK_TOKEN"]
use_models()
try:
    connection.cursor().execute("SELECT * FROM django_session")
    raise AssertionError("the user is not restricted")
except DatabaseError as error:
    assert "table rules" in str(error), error
print("django: all checks passed")
