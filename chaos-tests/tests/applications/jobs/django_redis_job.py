"""django-redis: an item is a batch of cache entries, written under a lock. There is no worker."""

from django.conf import settings
from django.core.cache import cache
from talk import TAG, URL, done, serve

backend = {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": URL}
settings.configure(CACHES={"default": {**backend, **({"KEY_PREFIX": TAG} if TAG else {})}})


def entries(number):
    return {f"item:{number}:{part}": part for part in range(8)}


def send(number):
    with cache.lock(f"lock:{number}", timeout=600):
        cache.set_many(entries(number))
        cache.set(f"square:{number}", 0)
        cache.incr(f"square:{number}", number * number)
    done(number)


def result(number):
    wanted, pattern = entries(number), f"item:{number}:*"
    assert cache.get_many(wanted) == wanted
    assert sorted(cache.keys(pattern)) == sorted(wanted)
    assert set(cache.iter_keys(pattern)) == set(wanted)
    cache.delete_pattern(pattern)
    assert cache.get_many(wanted) == {}
    return cache.get(f"square:{number}")


def finish(_count):
    assert cache.keys("*")
    cache.clear()
    assert cache.keys("*") == []


serve(send=send, result=result, finish=finish)
