"""Celery with Redis as broker and result backend."""

from celery import Celery
from talk import SENTINELS, TAG, URL, WAIT_SECONDS, done, serve

app = Celery("squares", broker=URL, backend=URL)
if TAG:
    app.conf.broker_transport_options = {"global_keyprefix": TAG}
    app.conf.result_backend_transport_options = {"global_keyprefix": TAG}
if SENTINELS:
    database = URL.rpartition("/")[2]
    urls = ";".join(f"sentinel://{sentinel}/{database}" for sentinel in SENTINELS)
    options = {"master_name": "mymaster", "sentinel_kwargs": {"socket_timeout": 1}}
    app.conf.update(broker_url=urls, broker_transport_options=options)
    app.conf.update(result_backend=urls, result_backend_transport_options=options)

square = app.task(name="square")(done)
sent = {}


def send(number):
    sent[number] = square.delay(number)


def result(number):
    return sent.pop(number).get(timeout=WAIT_SECONDS)


if __name__ == "__main__":
    serve(send=send, result=result)
