"""redis-py in Sentinel mode."""

from redis.backoff import NoBackoff
from redis.retry import Retry
from redis.sentinel import Sentinel
from talk import SENTINELS, URL, done, serve

addresses = [(host, int(port)) for host, port in (it.split(":") for it in SENTINELS)]
once = Retry(NoBackoff(), 0)
sentinel = Sentinel(addresses, sentinel_kwargs={"socket_timeout": 1, "retry": once})
client = sentinel.master_for("mymaster", db=int(URL.rpartition("/")[2]), socket_timeout=15, retry=once)


def send(number):
    client.set(f"item:{number}", number * number)
    done(number)


serve(send=send, result=lambda number: int(client.get(f"item:{number}")))
