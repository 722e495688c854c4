"""Celery's tasks, and a Flask site that sends them. As a program, this file sends a task for each argument."""

import fcntl
import os
import sys

from celery import Celery
from flask import Flask, request

token = os.environ.get("TOKEN")
app: Celery
# SETTINGS


def record(name: str) -> str:
    with open("runs", "a") as runs:
        # A test holds this lock to keep the workers busy.
        fcntl.flock(runs, fcntl.LOCK_SH)
        runs.write(f"{name}\n")
    return name.upper()


task = app.task(record, name="record")  # noqa: F821 (the settings define it)


def send() -> str:
    task.apply_async([request.args["name"]], ignore_result=True)
    return "acknowledged"


def call() -> str:
    return str(task.delay(request.args["name"]).get())


site = Flask(__name__)
site.add_url_rule("/send", view_func=send)
site.add_url_rule("/call", view_func=call)

if __name__ == "__main__":
    for argument in sys.argv[1:]:
        task.apply_async([argument], ignore_result=True)
