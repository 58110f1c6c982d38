"""Products with child rows, and a table with a column of each type that functions take."""

from django.db import models
from django.db.models.functions import ExtractHour
from django.utils import timezone


class Product(models.Model):
    name = models.CharField(max_length=40, unique=True)
    added = models.DateTimeField(default=timezone.now)
    hour = models.GeneratedField(
        expression=ExtractHour("added"), output_field=models.IntegerField(), db_persist=True
    )


class Review(models.Model):
    product = models.ForeignKey(Product, models.CASCADE)


class Sample(models.Model):
    moment = models.DateTimeField(null=True)
    day = models.DateField(null=True)
    time = models.TimeField(null=True)
    duration = models.DurationField(null=True)
    text = models.TextField(null=True)
    fill = models.TextField(null=True)
    integer = models.BigIntegerField(null=True)
    real = models.FloatField(null=True)
