"""A backend for the tasks of Django 6, and the app that has its results and commands.

```python
INSTALLED_APPS += ["handfast.django_tasks"]
TASKS = {"default": {"BACKEND": "handfast.django_tasks.HandfastBackend", "OPTIONS": {"RESOURCE": "shop"}}}
```
"""

import django

if django.VERSION < (6, 0):
    raise ImportError(f"handfast.django_tasks needs Django 6, not {django.__version__}")

from ._backend import DeadLettered, HandfastBackend

__all__ = ["DeadLettered", "HandfastBackend"]
