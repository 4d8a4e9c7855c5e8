"""The interface between a Python job and the test; see driver.py."""

import asyncio
import inspect
import os
import sys
import traceback

URL = os.environ["REDIS_URL"]
# A hash tag for the application's prefix setting, or None to leave that setting alone.
TAG = os.environ.get("TAG")
# The Sentinel ports of the proxies, if the application is to use them.
SENTINELS = os.environ.get("SENTINELS", "").split()
WAIT_SECONDS = 60


def done(number):
    """Records that an item reached its worker, and returns the result of the item."""
    with open(os.environ["DONE"], "a") as file:
        file.write(f"{number}\n")
    return number * number


def serve(**calls):
    """Answers the requests of the test. A call may be a coroutine function."""
    with asyncio.Runner() as runner:
        for line in sys.stdin:
            name, number = line.split()
            try:
                value = calls[name](int(number))
                if inspect.iscoroutine(value):
                    value = runner.run(value)
                print("ok", value, flush=True)
            except Exception as error:
                traceback.print_exc()
                print("error", repr(error), flush=True)
