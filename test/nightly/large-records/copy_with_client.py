"""Copies the first record of one topic to another with naru_client. Arguments: brokers, CA file, source, target."""

import ssl
import sys

from naru_client import Consumer, Producer

brokers, ca, source, target = sys.argv[1:]
settings = {"brokers": brokers.split(","), "ssl": ssl.create_default_context(cafile=ca)}
with Consumer(source, value_format="bytes", **settings) as consumer, Producer(**settings) as producer:
    producer.send(target, next(iter(consumer)).value)
