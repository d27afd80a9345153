"""Makes the calls of the Python client that the contract asks for. `actor.js` is its twin, and describes both."""

import asyncio
import dataclasses
import inspect
import json
import logging
import os
import sys
import traceback
import types
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import naru_client
from aiohttp import web
from naru_client._responses import required_field_of

instances = {}
threads = ThreadPoolExecutor(200)


def revive(value):
    if "$bytes" in value:
        return bytearray(value["$bytes"].encode())
    if "$record" in value:
        return naru_client.ProducerRecord(**value["$record"])
    return (lambda: value["$function"]) if "$function" in value else value


def scramble(value):
    if dataclasses.is_dataclass(value):
        scramble(vars(value) if not value.__dataclass_params__.frozen else list(vars(value).values()))
    elif isinstance(value, bytearray):
        value[:] = b"CHANGED"
    elif isinstance(value, dict):
        for name, part in value.items():
            scramble(part)
            value[name] = "CHANGED"
    elif isinstance(value, list):
        for part in value:
            scramble(part)
        value.clear()


class Taker:
    """Collects the values of `count` records, and then stops the consumer or worker."""

    def __init__(self, owner, count):
        self.owner, self.count, self.values = owner, count, []

    def __call__(self, received):
        self.values += [record.value for record in (received if isinstance(received, list) else [received])]
        scramble(received)
        if len(self.values) >= self.count:
            self.owner.stop()

    def transform(self, topic, id):
        def handle(batch, transaction):
            if any(record.offset == 0 for record in batch):
                transaction.add(topic, {"id": id})
            self(batch)

        return handle


def call_blocking(instance, name, args, kwargs, options):
    method = name.partition(".")[2]
    if name in ("Producer.add", "Producer.close"):
        instance.add(*args, **kwargs)
        scramble([*args, *kwargs.values()])
        return instance.flush() if method == "add" else instance.close()
    if name == "Producer.transaction":
        with instance.transaction() as transaction:
            transaction.add(*args, **kwargs)
            return scramble([*args, *kwargs.values()])
    if name == "KeyStore.list":
        return [listed.key for listed in instance.list()]
    if name == "JobQueue.work":
        take = Taker(types.SimpleNamespace(stop=lambda: threads.submit(instance.close)), args[0])
        with instance:
            instance.work(take, **kwargs)
        return take.values
    if not name.startswith(("Consumer", "Worker")):
        return getattr(instance, method)(*args, **kwargs)
    take = Taker(instance, args[0])
    if method == "run":
        instance.run(take)
        return take.values
    with instance:
        if method == "transact":
            instance.transact(naru_client.Producer(brokers=options["brokers"]), take.transform(*args[1:]))
        for received in instance.batches() if method == "batches" else instance:
            take(received)
    return take.values


async def call_async(instance, name, args, kwargs, options):
    method = name.partition(".")[2]
    if name in ("Producer.add", "Producer.close"):
        await instance.add(*args, **kwargs)
        return await (instance.flush() if method == "add" else instance.close())
    if name == "Producer.transaction":
        async with instance.transaction() as transaction:
            return transaction.add(*args, **kwargs)
    if name == "KeyStore.list":
        return [listed.key async for listed in instance.list()]
    if name == "JobQueue.work":
        loop = asyncio.get_running_loop()
        closer = types.SimpleNamespace(stop=lambda: asyncio.run_coroutine_threadsafe(instance.close(), loop))
        take = Taker(closer, args[0])
        async with instance:
            await instance.work(take, **kwargs)
        return take.values
    if not name.startswith(("Consumer", "Worker")):
        return await getattr(instance, method)(*args, **kwargs)
    take = Taker(instance, args[0])
    if method == "run":
        await instance.run(take)
        return take.values
    async with instance:
        if method == "transact":
            await instance.transact(naru_client.AsyncProducer(brokers=options["brokers"]), take.transform(*args[1:]))
        async for received in instance.batches() if method == "batches" else instance:
            take(received)
    return take.values


async def run(request, call):
    name, args, kwargs, options = call["name"], call["args"], call.get("kwargs", {}), dict(request["options"])
    owner, failures = name.partition(".")[0], []
    if owner == "Worker" or name == "JobQueue.work":
        (options if owner == "Worker" else kwargs)["on_failed"] = lambda error, _: failures.append(error)
    try:
        if (request["id"], owner) not in instances:
            with mock.patch.dict(os.environ, options.pop("$env", {})):
                kind = getattr(naru_client, owner if request["isBlocking"] else f"Async{owner}")
                instances[request["id"], owner] = kind(**options)
        given = instances[request["id"], owner], name, args, kwargs, options
        if request["isBlocking"]:
            value = await asyncio.get_running_loop().run_in_executor(threads, call_blocking, *given)
        else:
            # A coroutine starts when it is first awaited.
            task = asyncio.create_task(call_async(*given))
            await asyncio.sleep(0)
            scramble([*args, *kwargs.values()])
            value = await task
        if failures:
            raise failures[0]
        return {"value": value}
    except Exception as error:
        fields = {name: getattr(error, name, None) for name in ("code", "outcome", "retryable")}
        text = "".join(traceback.format_exception(error))
        return {"error": {"name": type(error).__name__, "message": str(error), "text": text, **fields}}


async def act(http_request):
    request = json.loads(await http_request.text(), object_hook=revive)
    results = await asyncio.gather(*(run(request, call) for call in request["calls"]))
    return web.Response(text=json.dumps(results, default=lambda one: getattr(one, "__dict__", None) or repr(one)))


async def describe(http_request):
    """Returns the public calls of both kinds of classes, and the required field of each given route."""
    classes = [getattr(naru_client, name) for name in naru_client.__all__]
    clients = [kind for kind in classes if "brokers" in inspect.signature(kind.__init__).parameters]
    calls = [f"{kind.__name__}.{name}" for kind in clients for name in dir(kind) if not name.startswith("_")]
    return web.json_response({"calls": calls, "fields": list(map(required_field_of, await http_request.json()))})


logging.getLogger("naru_client").setLevel(logging.CRITICAL)
application = web.Application()
application.add_routes([web.post("/", act), web.post("/describe", describe)])
web.run_app(application, host="127.0.0.1", port=int(sys.argv[1]), print=None, backlog=1024)
