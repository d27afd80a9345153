"""Copies the first record of one topic to another with librdkafka. Arguments: brokers, CA file, source, target."""

import sys

from confluent_kafka import Consumer, Producer, TopicPartition

brokers, ca, source, target = sys.argv[1:]
settings = {"bootstrap.servers": brokers, "security.protocol": "SSL", "ssl.ca.location": ca}
consumer = Consumer({**settings, "group.id": "copy", "enable.auto.commit": False})
consumer.assign([TopicPartition(source, 0, 0)])
record = consumer.poll(60)
assert record.error() is None, record.error()
errors = []
producer = Producer(
    {**settings, "message.max.bytes": 11_000_000, "compression.type": "zstd", "enable.idempotence": True}
)
producer.produce(target, record.value(), on_delivery=lambda error, _: errors.append(error))
producer.flush(60)
assert errors == [None], errors
consumer.close()
