"""Meets the listed differences from Apache Kafka with librdkafka. Each case prints its result, or the name of its error."""

import os
import sys
import time

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AclBinding, AdminClient, ConfigResource, NewTopic

SETTINGS = {"bootstrap.servers": os.environ["KAFKA_BROKERS"]}
admin = AdminClient(SETTINGS)


def check(error, _=None):
    if error:
        raise KafkaException(error)


def result_of(futures):
    return next(iter(futures.values())).result()


def write(topic, settings={}, **record):
    producer, errors = Producer(SETTINGS | settings), []
    if is_transactional := "transactional.id" in settings:
        producer.init_transactions()
        producer.begin_transaction()
    producer.produce(topic, **record, on_delivery=lambda error, _: errors.append(error))
    producer.commit_transaction() if is_transactional else producer.flush()
    check(errors[0])
    return "written"


def member(group, settings):
    consumer = Consumer(SETTINGS | {"group.id": group} | settings)
    consumer.subscribe(["plain"])
    return consumer


def await_assignment(consumer):
    while not consumer.assignment():
        check((event := consumer.poll(0.1)) is not None and event.error())
    return consumer


def acls():
    result_of(admin.create_acls([AclBinding("topic", "plain", "literal", "User:a", "*", "read", "allow")]))


def scram():
    sasl = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-256", "sasl.username": "a", "sasl.password": "b"}
    Producer(SETTINGS | sasl | {"error_cb": check}).poll(60)


def offsets_topic():
    check(admin.list_topics("__consumer_offsets").topics["__consumer_offsets"].error)


def reserved_name():
    result_of(admin.create_topics([NewTopic("__naru", 1)]))


def adjusted_topic():
    result_of(admin.create_topics([NewTopic("adjusted", 1, 3, config={"retention.ms": "5"})]))
    retention = result_of(admin.describe_configs([ConfigResource("topic", "adjusted")]))["retention.ms"].value
    return f"{admin.list_topics('adjusted').topics['adjusted'].partitions[0].replicas} {retention}"


def resized_topic():
    return write("resized")


def other_partitioner():
    return [write("indexed", key=key) for key in "abcdefgh"]


def huge_key():
    return write("plain", key="k" * 100_000)


def huge_compressed_record():
    return write("plain", {"compression.type": "zstd", "message.max.bytes": 4 << 20}, value="v" * (2 << 20))


def future_timestamp():
    return write("plain", timestamp=int(time.time() + 1e8) * 1000)


def long_transaction():
    return write("plain", {"transactional.id": "long", "transaction.timeout.ms": 3_600_000})


def indexed_transaction():
    return write("indexed", {"transactional.id": "indexed"})


def fetch_from_rack():
    write("racks", value="read", partition=0)
    consumer = Consumer(SETTINGS | {"group.id": "racks", "client.rack": "elsewhere"})
    consumer.assign([TopicPartition("racks", 0, 0)])
    return consumer.poll().value().decode()


def classic_member_joins_later():
    _first = await_assignment(member("newer", {"group.protocol": "consumer"}))
    await_assignment(member("newer", {}))


def classic_member_leaves():
    classic, newer = await_assignment(member("older", {})), member("older", {"group.protocol": "consumer"})
    check((event := newer.poll(2)) is not None and event.error())
    classic.close()
    await_assignment(newer).close()
    return "assigned"


try:
    print(globals()[sys.argv[1]](), flush=True)
except KafkaException as failure:
    print(failure.args[0].name(), flush=True)
os._exit(0)
