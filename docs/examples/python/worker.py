import json, logging, os, socket, traceback
from naru import NaruError, call, keep_alive, stop_on_signals, stopping

LEASE_SECONDS = 30
queue = "/v1/topics/orders/queues/ship"
name = {"Naru-Receiver": f"{socket.gethostname()}:{os.getpid()}"}  # Shown in the console and in the attempt history.

def handle(record):
    print("shipping", record["value"]["item"], flush=True)
    return {"shipped": record["value"]["item"]}

def run(record, stores_results):
    lease = {"receipts": [record["receipt"]]}
    try:
        with keep_alive(LEASE_SECONDS / 5, f"{queue}/extend", lease):
            result = handle(record)
    except Exception as error:
        logging.exception("the job failed")
        trace = traceback.format_exc().encode(errors="replace")[-8000:].decode(errors="ignore")
        call("POST", f"{queue}/nack", {**lease, "reason": repr(error)[:200], "detail": trace})
        return
    values = {"values": [result]} if stores_results else {}
    try:
        json.dumps(values, allow_nan=False)
        call("POST", f"{queue}/ack", {**lease, **values})
    except (TypeError, ValueError, NaruError) as error:
        if isinstance(error, NaruError) and not error.code.endswith("too-large"):
            raise
        # A retry would repeat the job's effects and return the same result.
        call("POST", f"{queue}/nack", {**lease, "dead": True, "reason": f"the result cannot be stored: {error}"[:200]})

stop_on_signals()
try:
    for warning in call("PUT", queue, {}).get("warnings", []):
        logging.warning(warning)
except NaruError as error:
    if error.code != "not-allowed":  # A handler key can use a queue, but cannot create one.
        raise
while not stopping:
    # The wait is short so that the worker stops promptly. Aborting the request could cost a job an attempt.
    received = call("POST", f"{queue}/receive?limit=1&wait=2s&lease={LEASE_SECONDS}s", headers=name)
    for record in received["records"]:
        try:
            run(record, received.get("storesResults", False))
        except NaruError as error:
            if error.code != "lease-lost":
                raise
            logging.warning("the job was cancelled or may run again: %s", error)
