"""Creates the tables, and a row with a random value."""

import uuid

from django.db import migrations, models
from django.db.models.functions import ExtractYear


def key():
    return "id", models.AutoField(primary_key=True)


def add_author(apps, editor):
    authors = apps.get_model("library", "Author").objects.using(editor.connection.alias)
    authors.create(name=uuid.uuid4().hex)


year = models.GeneratedField(
    expression=ExtractYear("printed"), output_field=models.IntegerField(), db_persist=True
)
parent = models.OneToOneField("library.Author", models.CASCADE, parent_link=True, primary_key=True)
word = models.CheckConstraint(condition=models.Q(name__regex=r"^\w+$"), name="word")


class Migration(migrations.Migration):
    operations = (
        migrations.CreateModel(
            "Author",
            [
                key(),
                ("name", models.TextField()),
                ("notes", models.JSONField(null=True)),
                ("photo", models.BinaryField(null=True)),
                ("fee", models.DecimalField(max_digits=20, decimal_places=2, null=True)),
            ],
            options={"constraints": [word]},
        ),
        migrations.CreateModel(
            "Book",
            [
                key(),
                ("author", models.ForeignKey("library.Author", models.CASCADE)),
                ("printed", models.DateTimeField(auto_now=True)),
                ("year", year),
            ],
        ),
        migrations.AddField(
            "Author",
            "favorite",
            models.ForeignKey("library.Book", models.SET_NULL, null=True, related_name="+"),
        ),
        migrations.CreateModel(
            "Poet",
            [
                ("author_ptr", parent),
                ("admires", models.ManyToManyField("library.Author", related_name="admirers")),
            ],
            bases=("library.author",),
        ),
        migrations.RunPython(add_author),
    )
