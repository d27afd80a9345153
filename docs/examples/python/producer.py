from naru_client import Producer

with Producer() as producer:
    for item in ["tea", "rope"]:
        sent = producer.send("orders", {"item": item}, key="ann")
        print("stored at offset", sent.offset)
