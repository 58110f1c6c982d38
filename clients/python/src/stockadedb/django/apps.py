"""In INSTALLED_APPS, the backend adds its command to `manage.py`."""

from django.apps import AppConfig


class StockadeConfig(AppConfig):
    name = "stockadedb.django"
    label = "stockadedb"
