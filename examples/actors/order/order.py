"""Orders for videos. Each encodes its video in a child job, and publishes it once a person approves."""

from typing import Any

import entropy_fabric as ef


class AlreadyPlaced(ef.Rejected):
    """Its caller gets the code AlreadyPlaced."""


def encode(file: str) -> str:
    return file + ".av1"


def advance(turn: ef.Turn, order: dict[str, str], m: Any) -> dict[str, str]:
    """Runs for each message, and for the end of each child. A message without a file only asks for the state."""
    if end := turn.ended:
        if end.error:
            order.update(Step="failed", Problem=end.message)
        elif order["Step"] == "encoding":
            turn.request("publish", {"file": end.result}, approval=True, retry={"max": 5})  # it is safe to repeat
            order["Step"] = "publishing"
        else:
            order.update(Step="published", URL=end.result)
    elif m.get("file"):
        if order["Step"]:
            raise AlreadyPlaced("the order was already placed")
        turn.start(encode, m["file"])
        order["Step"] = "encoding"
    return order


if __name__ == "__main__":
    ef.current().serve(advance, {"Step": "", "URL": "", "Problem": ""})
