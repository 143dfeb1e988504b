#!/bin/sh
# Tests the backend for the tasks of Django 6. Arguments go to pytest.
#
#     .ci/django.sh benchmark             compares it with Procrastinate and django-tasks-db instead
#     .ci/django.sh benchmark enqueues    compares only the enqueues
set -eu
. "$(dirname -- "$0")/clients.sh"

cd "$checkout/clients/python"
if [ "${1:-}" = benchmark ]; then
    shift
    use_venv . -r django_tests/requirements.txt procrastinate==3.10.0 django-tasks-db==0.13.0
    PYTHONPATH=$checkout/clients/conformance python django_tests/compare_backends.py "$@"
else
    use_venv . -r django_tests/requirements.txt
    python -m pytest -p no:cacheprovider --basetemp "$scratch/tests" django_tests "$@"
fi
