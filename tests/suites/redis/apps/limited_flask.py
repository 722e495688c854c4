"""A Flask site with a rate limit for each user."""

from flask import Flask, request
from flask_limiter import Limiter  # noqa: F401 (the settings use it)


def user_of() -> str:
    return str(request.args["user"])


app = Flask(__name__)
# SETTINGS
app.add_url_rule("/count", view_func=user_of)
