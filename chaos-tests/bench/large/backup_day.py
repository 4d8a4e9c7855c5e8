"""Restores one key from a followed day of three quiet groups in S3, at 30 ms for each request."""

import asyncio
import contextlib
import json
import os
import shutil
import subprocess
import tempfile
import threading
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import options
from resp import call, until
from systems import BIN, DASHBOARD, Product, output

DAY = 86_400
DELAY = 0.03
# The last release is followed for this long. Its time for a day is scaled from two times in that.
FOLLOWED = 120
GATEWAY, S3, FILER = 9000, 8333, 8888
LOGIN = {"accessKey": "key", "secretKey": "secret"}
USERS = {"identities": [{"name": "bench", "actions": ["Admin"], "credentials": [LOGIN]}]}
SERVER = "server -dir=. -ip=127.0.0.1 -filer -s3 -s3.config=conf -master.telemetry=false -volume.max=40 -volume.port=8090"


class Gateway:
    """Delays and counts the requests to the S3 server. None of them has a body."""

    def __init__(self) -> None:
        self.requests = 0
        loop = asyncio.new_event_loop()
        self.server = loop.run_until_complete(asyncio.start_server(self.serve, "127.0.0.1", GATEWAY))
        threading.Thread(target=loop.run_forever, daemon=True).start()

    async def serve(self, requests: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
        responses, server = await asyncio.open_connection("127.0.0.1", S3)

        async def answer() -> None:
            while part := await responses.read(1 << 20):
                client.write(part)

        answering = asyncio.create_task(answer())
        with contextlib.suppress(EOFError, OSError):
            while head := await requests.readuntil(b"\r\n\r\n"):
                self.requests += 1
                await asyncio.sleep(DELAY)
                server.write(head)
        answering.cancel()
        server.close()
        client.close()


def generate(state: Path) -> None:
    """Has the writer of codis-admin store the day. In memory, its 21,600 segments wait for no disk."""
    with tempfile.TemporaryDirectory(dir="/dev/shm") as folder:
        test = ["cargo", "test", "--config=scripts/fast-build.toml", "--workspace", "--lib", "a_day_has"]
        output("env", f"CODIS_TEST_TARGET={folder}", *test, "--", "--ignored")
        shutil.copytree(folder, state / "day" / "generated")


def upload(folder: Path) -> None:
    for file in filter(Path.is_file, folder.rglob("*")):
        url = f"http://127.0.0.1:{FILER}/buckets/codis/{file.relative_to(folder.parent)}"
        request = urllib.request.Request(url, file.read_bytes(), {"Content-Type": "application/x-tar"}, method="PUT")
        urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request).close()


def backup(folder: Path, *words: object) -> Any:
    return json.loads(output(folder / "codis-admin", f"--dashboard={DASHBOARD}", "backup", *words, "--output=json"))


def follow(product: Product, released: Path) -> Path:
    """Has the last release follow the same load as in the generated day."""
    target = product.state / "released"
    words = [str(released / "codis-admin"), f"--dashboard={DASHBOARD}", "backup", "follow", str(target)]
    with subprocess.Popen(words, stderr=subprocess.DEVNULL) as follower:
        for _ in range(FOLLOWED):
            call(product.proxy, "INCR", "seconds")
            time.sleep(1)
        follower.terminate()
    return target


def measure(state: Path, released: Path) -> Iterator[tuple[str, float, float]]:
    """Yields what is measured, its value, and that of the last release."""
    product, gateway = Product(state / "day", 3, 2), Gateway()
    product.start()
    product.write("s3", json.dumps(USERS))
    product.spawn("s3", options.TARGET / "peers/seaweedfs/server", *SERVER.split(), "-master.volumeSizeLimitMB=512")
    os.environ.update(AWS_ENDPOINT=f"http://127.0.0.1:{GATEWAY}", AWS_ACCESS_KEY_ID="key", AWS_SECRET_ACCESS_KEY="secret")
    until("the groups have two copies", product.is_redundant)
    for folder in (follow(product, released), product.state / "generated"):
        upload(folder)

    def restore(folder: Path, *words: object) -> tuple[float, int]:
        began, before = time.monotonic(), gateway.requests
        backup(folder, "restore", *words, "--match=seconds", "--confirm")
        return time.monotonic() - began, gateway.requests - before

    spans = backup(released, "list", "s3://codis/released")[0]["spans"]
    first, last = spans[0]["from_ms"] / 1000, spans[-1]["to_ms"] / 1000
    short, long = (restore(released, "s3://codis/released", f"--time={it}") for it in (first, last))
    ours = restore(BIN, "s3://codis/generated")
    if call(product.proxy, "GET", "seconds") != str(DAY):
        raise OSError("the restored key has a wrong value")
    before = gateway.requests
    backup(BIN, "list", "s3://codis/generated")
    names = ("one key from a day in S3, s", f"its requests; `list` makes {gateway.requests - before}")
    for name, own, start, end in zip(names, ours, short, long, strict=True):
        yield name, own, start + (end - start) * DAY / (last - first)
    product.stop()
