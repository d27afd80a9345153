import logging
from naru import NaruError, call, keep_alive, stop_on_signals, stopping

LEASE_SECONDS = 30
queue = "/v1/topics/orders/queues/ship"

def handle(record):
    print("shipping", record["value"]["item"], flush=True)

def run(record):
    lease = {"receipts": [record["receipt"]]}
    try:
        with keep_alive(LEASE_SECONDS / 5, f"{queue}/extend", lease):
            handle(record)
    except Exception as error:
        logging.exception("the job failed")
        call("POST", f"{queue}/nack", {**lease, "reason": repr(error)[:200]})
    else:
        call("POST", f"{queue}/ack", lease)

stop_on_signals()
for warning in call("PUT", queue, {}).get("warnings", []):
    logging.warning(warning)
while not stopping.is_set():
    # The wait is short so that the worker stops promptly. Aborting the request could cost a job an attempt.
    for record in call("POST", f"{queue}/receive?limit=1&wait=2s&lease={LEASE_SECONDS}s")["records"]:
        try:
            run(record)
        except NaruError as error:
            if error.code != "lease-lost":
                raise
            logging.warning("the job may run again: %s", error)
