import logging, time, uuid
from naru import NaruError, call, keep_alive, stop_on_signals, stopping

SESSION_SECONDS = 45
group, name = "/v1/groups/billing", str(uuid.uuid4())
member = f"{group}/members/{name}"

def handle(record):
    print("billing", record["value"]["item"], flush=True)

def process(records):
    """Handles records for up to five seconds and commits them. Returns whether it handled all."""
    offsets, deadline = {}, time.monotonic() + 5
    try:
        for record in records:
            if stopping or time.monotonic() > deadline:
                return False  # The next poll returns the rest again.
            handle(record)
            topic, partition = record["topic"], record["partition"]
            offsets[topic, partition] = {"topic": topic, "partition": partition, "nextOffset": record["offset"] + 1}
        return True
    finally:
        if offsets:
            call("PUT", f"{group}/offsets", {"member": name, "offsets": list(offsets.values())})

def consume():
    call("PUT", member, {"topics": ["orders"], "sessionMs": SESSION_SECONDS * 1000})
    cursor = ""
    while not stopping:
        # The cursor also commits offsets that have no record, such as those of aborted transactions.
        response = call("POST", f"{member}/poll?wait=2s&limit=100&commit={cursor}")
        for reset in response.get("resets", []):  # For example, retention has deleted unread records.
            logging.warning("records were skipped: %s", reset)
        with keep_alive(SESSION_SECONDS / 5, f"{member}/heartbeat", {}):
            cursor = response["cursor"] if process(response["records"]) else ""

stop_on_signals()
try:
    while not stopping:
        try:
            consume()
        except NaruError as error:
            if error.code != "fenced":
                raise
            logging.warning("joining again: %s", error)
finally:
    try:
        call("DELETE", member, timeout=5)  # Leave the group, so that the partitions are reassigned immediately.
    except NaruError as error:
        logging.warning("could not leave the group: %s", error)
