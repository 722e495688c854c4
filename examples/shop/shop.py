"""A shop with log-ins, a cached page and orders, which runs at each site. docs/redis/application.md is its guide.

As a program, this file is Django's `manage.py`. Celery finds its tasks here, too.
"""

import os
import sys

from celery import Celery
from celery.worker.consumer import Consumer
from django.conf import settings
from django.core.cache import cache, caches
from django.core.management import execute_from_command_line
from django.http import HttpRequest, HttpResponse
from django.urls import path
from django.views.decorators.http import require_GET, require_POST
from kombu.exceptions import OperationalError
from redis import RedisError

REDIS = "django.core.cache.backends.redis.RedisCache"

settings.configure(
    ROOT_URLCONF=__name__,
    ALLOWED_HOSTS=["127.0.0.1", "localhost"],
    SECRET_KEY=os.environ["SHOP_SECRET"],
    MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware"],
    CACHES={
        "default": {"BACKEND": REDIS, "LOCATION": os.environ["CACHE_URL"]},
        "data": {"BACKEND": REDIS, "LOCATION": os.environ["DATA_URL"]},
        "sessions": {"BACKEND": REDIS, "LOCATION": os.environ["SESSIONS_URL"]},
    },
    SESSION_ENGINE="django.contrib.sessions.backends.cache",
    SESSION_CACHE_ALIAS="sessions",
)


class ProbingConsumer(Consumer):  # type: ignore[misc]
    """Connects only if the server takes writes. Celery 5.7 leaks each connection whose first write is refused."""

    def connect(self) -> object:
        with self.connection_for_write() as probe:
            probe.default_channel.client.delete("celery-probe")
        return super().connect()


jobs = Celery("shop", broker=os.environ["JOBS_URL"])
jobs.conf.update(
    # A task whose reply was lost may be in the queue already.
    task_publish_retry=False,
    # At a site that is cut off, the worker waits until its node takes writes again.
    broker_channel_error_retry=True,
    broker_connection_max_retries=None,
    worker_consumer=ProbingConsumer,
    broker_transport_options={
        # Other workers take over what that worker holds. The time must be longer than a task waits at a healthy worker.
        "visibility_timeout": 30,
        "unacked_restore_throttle": 1,
        # A worker looks for such tasks under a lock, which it can't release once it is cut off. The default is 300 s.
        "unacked_mutex_expire": 10,
    },
)


def ship(order: int) -> None:
    print(f"order {order} is shipped")


ship_task = jobs.task(ship, name="ship")


def answer(text: str, status: int = 200) -> HttpResponse:
    return HttpResponse(f"{text}\n", content_type="text/plain; charset=utf-8", status=status)


def log_in(request: HttpRequest, name: str) -> HttpResponse:
    request.session.cycle_key()
    request.session["name"] = name
    return answer(f"welcome, {name}")


def account(request: HttpRequest) -> HttpResponse:
    name = request.session.get("name")
    return answer(f"you are {name}") if name else answer("log in first", 403)


def product(request: HttpRequest, name: str) -> HttpResponse:
    def render() -> str:
        return f"{name} costs {caches['data'].get(f'price/{name}', 0)}"

    return answer(cache.get_or_set(f"page/{name}", render, timeout=None))


def set_price(request: HttpRequest, name: str, price: int) -> HttpResponse:
    # A real shop has its prices in SQL. This one keeps them in a database where nothing is evicted.
    caches["data"].set(f"price/{name}", price, timeout=None)
    cache.delete(f"page/{name}")
    return answer("saved")


def place_order(request: HttpRequest, order: int) -> HttpResponse:
    try:
        ship_task.delay(order)
    except (OperationalError, RedisError):
        return answer(f"order {order} is not confirmed", 503)
    return answer(f"order {order} is confirmed")


urlpatterns = [
    path("login/<slug:name>", require_POST(log_in)),
    path("account", require_GET(account)),
    path("products/<slug:name>", require_GET(product)),
    path("products/<slug:name>/price/<int:price>", require_POST(set_price)),
    path("orders/<int:order>", require_POST(place_order)),
]

if __name__ == "__main__":
    execute_from_command_line(sys.argv)
