"""django-ray: its worker runs a task that a Django project has queued."""
# requires: django-ray==0.7.0
# conda: python=3.12

import importlib
import os
import subprocess
import sys
import time
from pathlib import Path

import django

SETTINGS = """
INSTALLED_APPS += ["django_ray", "shop"]
TASKS = {"default": {"BACKEND": "django_ray.backends.RayTaskBackend", "QUEUES": ["default"]}}
DJANGO_RAY = {"RAY_ADDRESS": "auto", "RUNNER": "ray_core"}
"""
TASKS = """
from django.tasks import task


@task(queue_name="default")
def price(count, each):
    return count * each
"""
subprocess.run(["django-admin", "startproject", "shop", "."], check=True)
Path("shop/settings.py").write_text(Path("shop/settings.py").read_text() + SETTINGS)
Path("shop/tasks.py").write_text(TASKS)
manage = [sys.executable, "manage.py"]
subprocess.run([*manage, "migrate"], check=True)

os.environ["DJANGO_SETTINGS_MODULE"] = "shop.settings"
django.setup()
result = importlib.import_module("shop.tasks").price.enqueue(6, 7)
worker = subprocess.Popen([*manage, "django_ray_worker", "--queue=default", "--local"])
while not result.is_finished:
    assert worker.poll() is None
    time.sleep(0.5)
    result.refresh()
assert result.return_value == 42
worker.terminate()
worker.wait()
print("OK")
