"""Django Channels: an item is a message to a group, and is done when all members have received it.

channels_job.py producer|worker LAYER
"""

import asyncio
import sys
from collections import Counter

from channels.layers import channel_layers, get_channel_layer
from django.conf import settings
from talk import TAG, URL, done, serve

MEMBERS = 6

role, backend = sys.argv[1:]
# The core layer blocks for 5 s, which is also the default timeout of redis-py 8: an idle member
# would fail, on one Redis too.
host = f"{URL}?socket_timeout=30" if ".core." in backend else URL
config = {"hosts": [host], **({"prefix": TAG} if TAG else {})}
settings.configure(CHANNEL_LAYERS={"default": {"BACKEND": backend, "CONFIG": config}})


async def send(number):
    await get_channel_layer().group_send("room", {"type": "item", "number": number})


async def room():
    # A layer for each member, as if each were connected to another web server.
    layers = [channel_layers.make_backend("default") for _ in range(MEMBERS)]
    channels = [await layer.new_channel() for layer in layers]
    for layer, channel in zip(layers, channels):
        await layer.group_add("room", channel)
    received = Counter()

    async def member(layer, channel):
        while True:
            number = (await layer.receive(channel))["number"]
            received[number] += 1
            if received[number] >= MEMBERS:
                done(number)

    await asyncio.gather(*map(member, layers, channels))


if role == "worker":
    asyncio.run(room())
else:
    serve(send=send)
