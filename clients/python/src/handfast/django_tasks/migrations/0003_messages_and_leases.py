from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = (("handfast_tasks", "0002_outbox"),)

    operations = (
        migrations.AddField("result", "message_id", models.CharField(max_length=64, null=True)),
        migrations.AddField("result", "lease", models.SmallIntegerField(null=True)),
        migrations.AddIndex("result", models.Index(fields=["finished_at"], name="handfast_tasks_finished_at")),
    )
