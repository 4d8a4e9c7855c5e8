"""Celery with Redis as broker and result backend."""

from celery import Celery
from talk import TAG, URL, WAIT_SECONDS, done, serve

app = Celery("squares", broker=URL, backend=URL)
if TAG:
    app.conf.broker_transport_options = {"global_keyprefix": TAG}
    app.conf.result_backend_transport_options = {"global_keyprefix": TAG}

square = app.task(name="square")(done)
sent = {}


def send(number):
    sent[number] = square.delay(number)


def result(number):
    return sent.pop(number).get(timeout=WAIT_SECONDS)


if __name__ == "__main__":
    serve(send=send, result=result)
