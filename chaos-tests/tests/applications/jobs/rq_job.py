"""rq. Its only name that can have a hash tag is that of the queue."""

from redis import Redis
from rq import Queue
from talk import TAG, URL, WAIT_SECONDS, serve

# The worker reads these as its settings.
REDIS_URL = URL
QUEUES = [TAG or "default"]

queue = Queue(QUEUES[0], connection=Redis.from_url(URL))
sent = {}


def send(number):
    sent[number] = queue.enqueue("talk.done", number)


def result(number):
    return sent.pop(number).latest_result(timeout=WAIT_SECONDS).return_value


if __name__ == "__main__":
    serve(send=send, result=result)
