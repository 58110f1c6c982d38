"""Creates the tables."""

from django.db import migrations, models
from django.utils import timezone


def key():
    return "id", models.AutoField(
        primary_key=True, auto_created=True, serialize=False, verbose_name="ID"
    )


class Migration(migrations.Migration):
    operations = [
        migrations.CreateModel(
            "Product",
            [
                key(),
                ("name", models.CharField(max_length=20)),
                ("added", models.DateTimeField(default=timezone.now)),
            ],
        ),
        migrations.CreateModel(
            "Review", [key(), ("product", models.ForeignKey("shop.Product", models.CASCADE))]
        ),
        migrations.CreateModel(
            "Sample",
            [
                key(),
                ("moment", models.DateTimeField(null=True)),
                ("day", models.DateField(null=True)),
                ("time", models.TimeField(null=True)),
                ("duration", models.DurationField(null=True)),
                ("text", models.TextField(null=True)),
                ("fill", models.TextField(null=True)),
                ("integer", models.BigIntegerField(null=True)),
                ("real", models.FloatField(null=True)),
            ],
        ),
    ]
