import signal

from naru_client import Consumer

consumer = Consumer("orders", group="billing")
signal.signal(signal.SIGTERM, lambda *_: consumer.stop())
with consumer:
    for record in consumer:
        print("billing", record.value["item"], flush=True)
