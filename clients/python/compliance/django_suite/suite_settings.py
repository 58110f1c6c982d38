"""The settings for Django's own tests, and a runner that writes the outcome of each to a file."""

import json
import os
import pathlib
import unittest

import django
from django.test.runner import DiscoverRunner

DATABASES = {alias: {"ENGINE": "django.db.backends.sqlite3"} for alias in ("default", "other")}
if os.environ["SUITE_DATABASE"] == "Stockade":
    login = {name: os.environ[f"DATABASE_{name.upper()}"] for name in ("urls", "token", "ca")}
    DATABASES["default"] = {"ENGINE": "on_node", "OPTIONS": login}

SECRET_KEY = "django_tests_secret_key"
PASSWORD_HASHERS = ["django.contrib.auth.hashers.MD5PasswordHasher"]
USE_TZ = False
TEST_RUNNER = "suite_settings.Runner"
if django.VERSION < (6,):
    DEFAULT_AUTO_FIELD = "django.db.models.AutoField"


class Result(unittest.TextTestResult):
    def startTestRun(self):
        self.outcomes = {}

    def addSuccess(self, test):
        super().addSuccess(test)
        self.outcomes[test.id()] = "passed"

    def stopTestRun(self):
        for test, reason in self.skipped:
            self.outcomes.setdefault(getattr(test, "test_case", test).id(), f"skipped: {reason}")
        for test, trace in self.errors + self.failures:
            summary = trace.strip().splitlines()[-1][:200]
            self.outcomes[getattr(test, "test_case", test).id()] = f"failed: {summary}"
        pathlib.Path(os.environ["SUITE_REPORT"]).write_text(json.dumps(self.outcomes))


class Runner(DiscoverRunner):
    def get_resultclass(self):
        return Result
