"""librdkafka, kafka-python and aiokafka behind the line protocol of client-process.ts."""

import asyncio
import os
import ssl
import sys

import aiokafka
import confluent_kafka
import kafka

BROKERS, CA, KEY = (os.environ.get(name) for name in ("KAFKA_BROKERS", "KAFKA_CA", "NARU_KEY"))
SETTINGS = {"bootstrap_servers": BROKERS.split(",")}
LIBRDKAFKA_SETTINGS = {"bootstrap.servers": BROKERS}
if CA:
    SETTINGS |= dict(security_protocol="SASL_SSL", ssl_context=ssl.create_default_context(cafile=CA))
    SETTINGS |= dict(sasl_mechanism="PLAIN", sasl_plain_username="naru", sasl_plain_password=KEY)
    LIBRDKAFKA_SETTINGS |= {"security.protocol": "SASL_SSL", "ssl.ca.location": CA}
    LIBRDKAFKA_SETTINGS |= {"sasl.mechanism": "PLAIN", "sasl.username": "naru", "sasl.password": KEY}


def batches():
    batch = []
    for line in sys.stdin:
        if line.strip():
            key, value, header = (None if field == "-" else bytes.fromhex(field) for field in line.split())
            batch.append(dict(key=key, value=value, headers=[("h", header)]))
        else:
            yield batch
            print("flushed", flush=True)
            batch = []


def show(partition, offset, key, value, headers):
    """Returns true for the last record."""
    if not headers:
        return print("marker", flush=True)
    print(partition, offset, *("-" if field is None else field.hex() for field in (key, value, headers[0][1])), flush=True)
    return value == b"end"


def check(error, _=None):
    if error:
        raise confluent_kafka.KafkaException(error)


def librdkafka_produce(topic, codec, idempotent=False):
    producer = confluent_kafka.Producer(LIBRDKAFKA_SETTINGS | {"compression.type": codec, "enable.idempotence": idempotent})
    for batch in batches():
        for record in batch:
            producer.produce(topic, **record, on_delivery=check)
        producer.flush()


def librdkafka_consume(topic, group):
    consumer = confluent_kafka.Consumer(LIBRDKAFKA_SETTINGS | {"group.id": group, "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    while True:
        record = consumer.poll()
        check(record.error())
        if show(record.partition(), record.offset(), record.key(), record.value(), record.headers()):
            return consumer.close()


def librdkafka_follow(topic, group):
    consumer = confluent_kafka.Consumer(LIBRDKAFKA_SETTINGS | {"group.id": group})
    consumer.subscribe([topic])
    while True:
        if (record := consumer.poll(1)) is not None:
            check(record.error())
            if show(record.partition(), record.offset(), record.key(), record.value(), record.headers()):
                consumer.poll(1)  # Only a poll is sure to store the offset of a marker that follows.
                return consumer.close()
        for partition in consumer.position(consumer.assignment()):
            print("position", partition.offset, flush=True)


def librdkafka_transact(source, target):
    """Copies a topic exactly once, with the consumer protocol and a pattern."""
    group = {"group.id": target, "group.protocol": "consumer", "auto.offset.reset": "earliest", "enable.auto.commit": False}
    consumer = confluent_kafka.Consumer(LIBRDKAFKA_SETTINGS | group)
    consumer.subscribe([f"^{source}$"])
    producer = confluent_kafka.Producer(LIBRDKAFKA_SETTINGS | {"transactional.id": target})
    producer.init_transactions()
    while True:
        if records := consumer.consume(100, 0.2):
            producer.begin_transaction()
            for record in records:
                check(record.error())
                producer.produce(target, record.value(), record.key())
            producer.send_offsets_to_transaction(consumer.position(consumer.assignment()), consumer.consumer_group_metadata())
            producer.commit_transaction()


def librdkafka_end(topic):
    """Prints the offset at which a consumer reports the end of partition 0."""
    consumer = confluent_kafka.Consumer(LIBRDKAFKA_SETTINGS | {"group.id": "end", "enable.partition.eof": True})
    consumer.assign([confluent_kafka.TopicPartition(topic, 0, 0)])
    while not (event := consumer.poll()).error():
        pass
    print(event.error().name(), event.offset())
    consumer.close()


def kafka_python_produce(topic, codec):
    producer = kafka.KafkaProducer(**SETTINGS, compression_type=None if codec == "none" else codec)
    for batch in batches():
        for sent in [producer.send(topic, **record) for record in batch]:
            sent.get()
    producer.close()


def kafka_python_consume(topic, group):
    consumer = kafka.KafkaConsumer(topic, **SETTINGS, group_id=group, auto_offset_reset="earliest")
    for record in consumer:
        if show(record.partition, record.offset, record.key, record.value, record.headers):
            return consumer.close()


def kafka_python_follow(topic, group):
    isolation = {} if kafka.__version__.startswith("2.0.") else {"isolation_level": "read_committed"}
    consumer = kafka.KafkaConsumer(topic, **SETTINGS, **isolation, group_id=group)
    while True:
        for record in sum(consumer.poll(1000).values(), []):
            if show(record.partition, record.offset, record.key, record.value, record.headers):
                return consumer.close()
        for partition in consumer.assignment():
            print("position", consumer.position(partition), flush=True)


async def aiokafka_produce(topic, codec, idempotent=False):
    settings = dict(compression_type=None if codec == "none" else codec, enable_idempotence=bool(idempotent))
    async with aiokafka.AIOKafkaProducer(**SETTINGS, **settings) as producer:
        for batch in batches():
            await asyncio.gather(*[await producer.send(topic, **record) for record in batch])


async def aiokafka_consume(topic, group):
    async with aiokafka.AIOKafkaConsumer(topic, **SETTINGS, group_id=group, auto_offset_reset="earliest") as consumer:
        async for record in consumer:
            await asyncio.sleep(0)  # Buffered records never yield to the heartbeat task.
            if show(record.partition, record.offset, record.key, record.value, record.headers):
                return


async def aiokafka_follow(topic, group):
    async with aiokafka.AIOKafkaConsumer(topic, **SETTINGS, group_id=group, isolation_level="read_committed") as consumer:
        while True:
            for record in sum((await consumer.getmany(timeout_ms=1000)).values(), []):
                if show(record.partition, record.offset, record.key, record.value, record.headers):
                    return
            for partition in consumer.assignment():
                print("position", await consumer.position(partition), flush=True)


async def faststream_double(source, target):
    """Publishes a number, and prints it after one handler has doubled it and another has received the result."""
    from faststream.kafka import KafkaBroker

    broker, results = KafkaBroker(BROKERS, logger=None), asyncio.Queue()

    @broker.subscriber(source, group_id="doubler", auto_offset_reset="earliest")
    @broker.publisher(target)
    async def double(body: dict):
        return {"n": 2 * body["n"]}

    @broker.subscriber(target, auto_offset_reset="earliest")
    async def collect(body: dict):
        await results.put(body["n"])

    await broker.start()
    await broker.publish({"n": 21}, source)
    print(await results.get())
    await broker.stop()


client, command, *arguments = sys.argv[1:]
result = globals()[f"{client}_{command}"](*arguments)
if asyncio.iscoroutine(result):
    asyncio.run(result)
