"""A shopping cart that survives a partition: what was added on either side is in it after the heal.

    python shopping_cart.py show http://127.0.0.1:8000 http://127.0.0.1:8001
    python shopping_cart.py add tea http://127.0.0.1:8000
    python shopping_cart.py remove tea http://127.0.0.1:8001
    python shopping_cart.py clear http://127.0.0.1:8002

A cart is a prefix, and each item is a key, so no merge function is needed. A delete replaces only the values that its
node holds: an item that was added elsewhere in the meantime stays.
"""

import sys

from causeway_client import Client

CART = "carts/7/"


def main(action: str, *arguments: str) -> None:
    """Do one thing with the cart, and show it."""
    name, urls = (arguments[0], arguments[1:]) if action in ("add", "remove") else ("", arguments)
    with Client(urls) as client:
        session = client.session()
        if action == "add":
            session.set({CART + name: name})
        elif action == "remove":
            session.set({CART + name: None})
        elif action == "clear":
            session.delete_prefix(CART)
        print(", ".join(item.value for item in session.items(CART) if item.value) or "nothing")


if __name__ == "__main__":
    main(*sys.argv[1:])
