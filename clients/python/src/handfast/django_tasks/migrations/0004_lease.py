from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = (("handfast_tasks", "0003_messages_and_leases"),)

    operations = (
        migrations.CreateModel(
            "Lease",
            [
                ("id", models.CharField(primary_key=True, serialize=False, max_length=64)),
                ("waits", models.SmallIntegerField(default=0)),
            ],
        ),
    )
