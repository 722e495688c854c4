"""Stock that counts every delivery and every sale, on both sides of a partition.

    python stock.py deliver tea 6 http://127.0.0.1:8000
    python stock.py sell tea 1 http://127.0.0.1:8001

An order and its change of the counter are one write, so the stock always equals deliveries minus orders. A counter is
not a lock: two nodes can both sell the last item. The stock is then negative, and shows how many items are owed.
"""

import sys
import uuid

from causeway_client import Client, Session


def level(session: Session, item: str) -> int:
    """Return the number of items in stock."""
    return int(session.read(f"stock/{item}").value or 0)


def sell(session: Session, item: str, amount: int) -> bool:
    """Place an order, and cancel it if this node has too few items. A check before the order would race with others."""
    stock, order = f"stock/{item}", f"orders/{item}/{uuid.uuid4()}"
    if session.add({stock: -amount}, values={order: str(amount)}).sums[stock] >= 0:
        return True
    session.add({stock: amount}, values={order: None})
    return False


def main(action: str, item: str, amount: str, *urls: str) -> None:
    """Deliver or sell, and show the stock."""
    with Client(urls) as client:
        session = client.session()
        if action == "deliver":
            session.add({f"stock/{item}": int(amount)})
        elif action == "sell" and not sell(session, item, int(amount)):
            print("not enough in stock")
        print(level(session, item))


if __name__ == "__main__":
    main(*sys.argv[1:])
