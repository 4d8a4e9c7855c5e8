"""redis-py with TLS and a user. Arguments: port, CA, certificate, key."""

import faulthandler
import sys

import redis

faulthandler.dump_traceback_later(120, exit=True)

PORT, CA, CERT, KEY = sys.argv[1:]


def main() -> None:
    """Runs a large pipeline, and a command that the user may not run."""
    client = redis.Redis.from_url(
        f"rediss://app:secret@127.0.0.1:{PORT}",
        ssl_ca_certs=CA,
        ssl_certfile=CERT,
        ssl_keyfile=KEY,
    )
    assert client.acl_whoami() in ("app", b"app")
    large = bytes(range(256)) * 8192
    pipeline = client.pipeline(transaction=False)
    for _ in range(3):
        pipeline.set("app:k", large).get("app:k")
    assert pipeline.execute() == [True, large] * 3
    assert client.set("app:k", "v") is True
    try:
        client.get("other")
    except redis.exceptions.NoPermissionError:
        print("refused")
    client.close()


main()
