from typing import Any

SECRET_KEY = "only for tests"
INSTALLED_APPS = ["tasks_shop", "handfast.django_tasks"]
DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "NAME": "shop", "CONN_MAX_AGE": None}}
TASKS: dict[str, Any] = {
    "default": {
        "BACKEND": "handfast.django_tasks.HandfastBackend",
        "QUEUES": ["default", "long", "bulk"],
        "OPTIONS": {
            "RESOURCE": "shop",
            "OUTBOX": False,
            "QUEUE_OPTIONS": {"long": {"ATOMIC": False}, "bulk": {"COMMIT_EVERY": 32}},
        },
    }
}
