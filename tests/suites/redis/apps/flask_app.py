"""A Flask site with log-ins."""

import flask_session  # noqa: F401 (the settings use it)
import redis  # noqa: F401
from flask import Flask, request, session

app = Flask(__name__)
# SETTINGS


def page(name: str) -> str:
    if name == "login":
        session.update(user=request.args["user"], roles=["buyer", "seller"])
    elif name == "logout":
        session.clear()
    elif name == "page":
        session["views"] = session.get("views", 0) + 1
    return str(session.get("user", "nobody"))


app.add_url_rule("/<name>", view_func=page)
