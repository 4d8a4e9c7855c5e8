"""The applications: how each is started, and what it promises."""

import sys
from dataclasses import dataclass


@dataclass(frozen=True)
class Application:
    name: str
    # Commands, run in jobs/.
    producer: list[str]
    workers: list[list[str]]
    # How many accepted items may stay undone when the worker's connection breaks: those that it
    # had taken from the queue. None for broadcasts, which a disconnected subscriber misses.
    may_lose: int | None
    # What a sharded database needs; each entry is a way that works.
    sharded: list[set[str]]
    # The requests that the producer answers besides `send`.
    calls: tuple[str, ...] = ("result",)
    # The list of Python packages in packages/.
    packages: str = "python"
    # Whether `make test-slow` runs it.
    is_quick: bool = False
    # Applications that name the same channels never run together: all databases share channels.
    channels: str | None = None


# The application's prefix setting has a hash tag.
TAG = "tag"
# The proxy has `proxy_multi = "split"`.
SPLIT = "split"


def python(words):
    return [sys.executable, *words.split()]


def node(words):
    return ["node", *words.split()]


def php(words):
    return ["php", *words.split()]


def php_cache(name, words, sharded):
    return Application(name, php(words), [], 0, sharded, calls=("result", "finish"))


def php_queue(name, file, sharded):
    return Application(name, php(file), [php(f"{file} worker")], 1, sharded, calls=())


def channels(name, layer, sharded):
    producer, worker = (python(f"channels_job.py {it} {layer}") for it in ("producer", "worker"))
    return Application(name, producer, [worker], None, sharded, calls=())


def socket_io(adapter, is_quick):
    producer, worker = (node(f"socket_io.mjs {it} {adapter}") for it in ("producer", "worker"))
    name = f"socket.io-{adapter}"
    return Application(
        name, producer, [worker], None, [set()], is_quick=is_quick, channels="socket.io"
    )


CELERY_WORKER = python("-m celery --app celery_job worker --concurrency 1")
BEAT = python("-m celery --app redbeat_job beat -S redbeat.RedBeatScheduler --max-interval 1")

APPLICATIONS = [
    socket_io("redis-adapter", is_quick=True),
    # It prefetches four tasks for each process, and runs one.
    Application("celery", python("celery_job.py"), [CELERY_WORKER], 5, [{TAG}], is_quick=True),
    Application("redbeat", python("redbeat_job.py"), [CELERY_WORKER, BEAT], 6, [{TAG}], calls=()),
    Application("rq", python("rq_job.py"), [python("-m rq.cli worker --config rq_job")], 1, []),
    # It runs ten jobs at a time.
    Application(
        "arq", python("arq_job.py"), [python("-m arq arq_job.Worker")], 10, [], packages="arq"
    ),
    Application(
        "huey",
        python("huey_job.py"),
        [python("-m huey.bin.huey_consumer huey_job.huey")],
        1,
        [set()],
        calls=("result", "finish"),
    ),
    # It prefetches two messages for each thread.
    Application(
        "dramatiq",
        python("dramatiq_job.py"),
        [python("-m dramatiq dramatiq_job --processes 1 --threads 1")],
        2,
        [{TAG}],
    ),
    channels("channels-core", "channels_redis.core.RedisChannelLayer", [{TAG}]),
    channels("channels-pubsub", "channels_redis.pubsub.RedisPubSubChannelLayer", [set()]),
    Application(
        "django-redis",
        python("django_redis_job.py"),
        [],
        0,
        [{TAG}, {SPLIT}],
        calls=("result", "finish"),
    ),
    Application(
        "bullmq", node("bullmq.mjs"), [node("bullmq.mjs worker")], 1, [{TAG}], is_quick=True
    ),
    Application("bee-queue", node("bee_queue.mjs"), [node("bee_queue.mjs worker")], 1, [{TAG}]),
    socket_io("redis-streams-adapter", is_quick=False),
    Application(
        "sidekiq",
        ["ruby", "sidekiq_job.rb"],
        [["sidekiq", "--require", "./sidekiq_job.rb", "--concurrency", "2"]],
        2,
        [{SPLIT}],
        calls=("finish",),
    ),
    php_cache("laravel-cache", "laravel_cache.php", [{TAG}, {SPLIT}]),
    php_queue("laravel-queue", "laravel_queue.php", [{TAG}]),
    # Its script deletes keys that it does not declare, and its namespace cannot have a hash tag.
    php_cache("symfony-redis-tags", "symfony_cache.php RedisTagAwareAdapter", []),
    php_cache("symfony-cache", "symfony_cache.php TagAwareAdapter", [set()]),
    Application("symfony-lock", php("symfony_lock.php"), [], 0, [set()]),
    php_queue("symfony-messenger", "symfony_messenger.php", [set()]),
]

# `run unsharded` runs these.
UNSHARDED = [
    it for it in APPLICATIONS if it.name in ("celery", "rq", "bullmq", "sidekiq", "channels-core", "django-redis")
]

# `run sentinel` runs these. A library stores the result of each item in a key.
LIBRARIES = {
    "redis-py": python("redis_py.py"),
    "ioredis": node("sentinel.mjs ioredis"),
    "node-redis": node("sentinel.mjs node-redis"),
    "redis-rb": ["ruby", "redis_rb.rb"],
    "phpredis": php("sentinel.php phpredis"),
    "predis": php("sentinel.php predis"),
}
IN_SENTINEL_MODE = [Application(name, command, [], 0, []) for name, command in LIBRARIES.items()]
IN_SENTINEL_MODE += [it for it in APPLICATIONS if it.name in ("celery", "sidekiq")]
