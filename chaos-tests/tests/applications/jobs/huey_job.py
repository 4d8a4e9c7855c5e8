"""huey with its Redis storage."""

from huey import RedisHuey
from talk import URL, WAIT_SECONDS, done, serve

huey = RedisHuey("squares", url=URL)
square = huey.task()(done)
sent = {}


def send(number):
    sent[number] = square(number)


def result(number):
    return sent.pop(number).get(blocking=True, timeout=WAIT_SECONDS)


def finish(count):
    """A delayed task passes through the schedule."""
    sent[count + 1] = square.schedule((count + 1,), delay=1)
    assert result(count + 1) == (count + 1) ** 2


if __name__ == "__main__":
    serve(send=send, result=result, finish=finish)
