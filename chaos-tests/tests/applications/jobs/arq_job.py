"""arq. Its only name that can have a hash tag is that of the queue."""

from arq import create_pool
from arq.connections import RedisSettings
from arq.constants import default_queue_name
from talk import TAG, URL, WAIT_SECONDS, done, serve


async def square(_context, number):
    return done(number)


class Worker:
    functions = [square]
    redis_settings = RedisSettings.from_dsn(URL)
    queue_name = TAG or default_queue_name


pool = None
sent = {}


async def send(number):
    global pool
    pool = pool or await create_pool(Worker.redis_settings, default_queue_name=Worker.queue_name)
    # `enqueue_job` returns None if its WATCH is lost: in a failover, or if it is too slow to end
    # before a migration holds the slot.
    for _ in range(3):
        sent[number] = await pool.enqueue_job("square", number)
        if sent[number]:
            return
    raise RuntimeError("the job was not enqueued")


async def result(number):
    return await sent.pop(number).result(timeout=WAIT_SECONDS, poll_delay=0.05)


if __name__ == "__main__":
    serve(send=send, result=result)
