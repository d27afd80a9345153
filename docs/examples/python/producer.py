import uuid
from naru import call

for item in ["tea", "rope"]:
    record = {"key": "ann", "value": {"item": item}}
    result = call("POST", "/v1/topics/orders/records", record, {"Idempotency-Key": str(uuid.uuid4())})
    print("stored at offset", result["partitions"][0]["baseOffset"])
