"""Keys in a cycle, a check and a generated date that are Python in SQLite, and awkward values."""

from django.db import models
from django.db.models.functions import ExtractYear


class Author(models.Model):
    name = models.TextField()
    favorite = models.ForeignKey("Book", models.SET_NULL, null=True, related_name="+")
    notes = models.JSONField(null=True)
    photo = models.BinaryField(null=True)
    fee = models.DecimalField(max_digits=20, decimal_places=2, null=True)

    class Meta:
        constraints = (
            models.CheckConstraint(condition=models.Q(name__regex=r"^\w+$"), name="word"),
        )


class Poet(Author):
    admires = models.ManyToManyField(Author, related_name="admirers")


class Book(models.Model):
    author = models.ForeignKey(Author, models.CASCADE)
    printed = models.DateTimeField(auto_now=True)
    year = models.GeneratedField(
        expression=ExtractYear("printed"), output_field=models.IntegerField(), db_persist=True
    )
