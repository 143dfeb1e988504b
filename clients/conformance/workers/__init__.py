import pytest

pytest.register_assert_rewrite("workers.careless", "workers.checks", "workers.errors", "workers.job")
