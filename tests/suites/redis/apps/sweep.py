"""Acts as a Celery worker that holds an overdue task, and stands still in kombu's sweep for such tasks."""

import signal

from celery import Celery
from kombu.transport.redis import Mutex

token = ""
app: Celery
# SETTINGS

app.send_task("record", ["held"], ignore_result=True)  # noqa: F821 (the settings define it)
connection = app.connection_for_read()  # noqa: F821
channel = connection.default_channel
channel.client.zadd(channel.unacked_index_key, {channel.basic_get("celery").delivery_tag: 1})
with Mutex(channel.client, channel.unacked_mutex_key, channel.unacked_mutex_expire):
    print("sweeping", flush=True)
    signal.pause()
