"""Celery, with the database as its broker and for its results."""

import os

from celery import Celery

url = os.environ["DATABASE_URL"]
app = Celery("celery_app", broker=f"sqla+{url}", backend=f"db+{url}")


@app.task
def square(number):
    return number * number
