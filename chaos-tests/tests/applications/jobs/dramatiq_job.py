"""dramatiq with its Redis broker and result backend."""

import dramatiq
from dramatiq.brokers.redis import RedisBroker
from dramatiq.results import Results
from dramatiq.results.backends import RedisBackend
from talk import TAG, URL, WAIT_SECONDS, done, serve

broker = RedisBroker(url=URL, **({"namespace": TAG} if TAG else {}))
broker.add_middleware(Results(backend=RedisBackend(url=URL)))
dramatiq.set_broker(broker)
square = dramatiq.actor(done, store_results=True)
sent = {}


def send(number):
    sent[number] = square.send(number)


def result(number):
    return sent.pop(number).get_result(block=True, timeout=WAIT_SECONDS * 1000)


if __name__ == "__main__":
    serve(send=send, result=result)
