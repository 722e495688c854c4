"""A Django site with log-ins and a counter: its settings and its views."""

from django.core.cache import cache
from django.http import HttpRequest, HttpResponse
from django.urls import path

SECRET_KEY = "only for tests"
ALLOWED_HOSTS = ["127.0.0.1"]
ROOT_URLCONF = __name__
MIDDLEWARE = ["django.contrib.sessions.middleware.SessionMiddleware"]
# SETTINGS


def page(request: HttpRequest, name: str) -> HttpResponse:
    if name == "login":
        request.session.update({"user": request.GET["user"], "roles": ["buyer", "seller"]})
    elif name == "logout":
        request.session.flush()
    elif name == "page":
        request.session["views"] = request.session.get("views", 0) + 1
    return HttpResponse(request.session.get("user", "nobody"))


def count(request: HttpRequest) -> HttpResponse:
    cache.add(request.GET["user"], 0, 3600)
    return HttpResponse(str(cache.incr(request.GET["user"])))


urlpatterns = [path("count", count), path("<name>", page)]
