"""A chat: all clients hear what one says."""

import sys

import socketio
from werkzeug.serving import run_simple

server: socketio.Server
# SETTINGS
# The server drops a client that is slow to answer a ping, and the test's clients only listen in turn.
server.eio.ping_interval = 3600  # noqa: F821 (the settings define it)
server.on("say", lambda _, text: server.emit("said", text))  # noqa: F821
run_simple("127.0.0.1", int(sys.argv[1]), socketio.WSGIApp(server), threaded=True)  # noqa: F821
