"""Rebuilds a table that has child rows, and puts a time zone into the schema."""

from django.db import migrations, models
from django.db.models.functions import ExtractHour


class Migration(migrations.Migration):
    dependencies = [("shop", "0001_initial")]
    operations = [
        migrations.AlterField("Product", "name", models.CharField(max_length=40, unique=True)),
        migrations.AddField(
            "Product",
            "hour",
            models.GeneratedField(
                expression=ExtractHour("added"), output_field=models.IntegerField(), db_persist=True
            ),
        ),
    ]
