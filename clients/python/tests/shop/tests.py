"""What `manage.py test` runs. On the real database, these would fail and delete its rows."""

from concurrent.futures import ThreadPoolExecutor
from multiprocessing import get_start_method

from django.db import NotSupportedError
from django.db.models.functions import MD5
from django.test import TestCase, TransactionTestCase

from .models import Product


class InTransaction(TestCase):
    def test_the_database_begins_empty(self):
        Product.objects.create(name="test")
        self.assertEqual(Product.objects.count(), 1)

    def test_what_the_cluster_refuses_fails_here_too(self):
        with self.assertRaises(NotSupportedError):
            list(Product.objects.values_list(MD5("name")))


class WithFlush(TransactionTestCase):
    # With a mirror in memory, Django's own backend fails in workers that are spawned.
    databases = frozenset(["default", "replica"] if get_start_method() == "fork" else ["default"])

    def test_a_mirror_and_a_thread_use_the_test_database(self):
        Product.objects.using(max(self.databases)).all().delete()
        with ThreadPoolExecutor(1) as thread:
            thread.submit(Product.objects.create, name="thread").result()
        self.assertEqual(Product.objects.get().name, "thread")
