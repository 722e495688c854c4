"""A Django site with log-ins: its settings and its view."""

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
    return HttpResponse(request.session.get("user", "nobody"))


urlpatterns = [path("<name>", page)]
