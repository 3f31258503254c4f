"""An application that never repeats a call.

Usage: bystander.py PACKAGE NAME=ENDPOINTS…

Each further argument is a client. harness/src/bystander.rs describes the output.
"""

import asyncio
import importlib
import sys
from concurrent.futures import ThreadPoolExecutor

# Deadline of a call in seconds. It only catches a hang.
PATIENCE = 45
PACKAGE = sys.argv[1]
KEY = PACKAGE.encode()
CALLS = {"get": ("get", KEY), "put": ("put", KEY, KEY), "txn": ("replace", KEY, KEY, KEY)}


def connect(endpoints):
    package = importlib.import_module(PACKAGE)
    # The packages take one host, but gRPC accepts a list in its place.
    host, port = (f"ipv4:{endpoints}" if "," in endpoints else endpoints).rsplit(":", 1)
    create = package.Client if PACKAGE == "aetcd" else package.client
    return create(host=host, port=int(port), timeout=PATIENCE)


async def work(name, client, method, *arguments):
    call = getattr(client, method)
    while True:
        # Sets the rate of calls.
        await asyncio.sleep(0.05)
        try:
            await (call(*arguments) if PACKAGE == "aetcd" else asyncio.to_thread(call, *arguments))
            print("ok", name)
        except Exception as error:  # noqa: BLE001
            # Each package has exceptions of its own, which may hide gRPC's text.
            details = getattr(error.__context__, "details", None)
            print("failed", name, repr(details() if details else getattr(error, "detail_text", error)))


async def main():
    clients = {name: connect(endpoints) for name, endpoints in (word.split("=") for word in sys.argv[2:])}
    workers = {f"{name}/{kind}": (client, *call) for name, client in clients.items() for kind, call in CALLS.items()}
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(len(workers)))
    print("workers", *workers)
    await asyncio.gather(*(work(name, *call) for name, call in workers.items()))


asyncio.run(main())
