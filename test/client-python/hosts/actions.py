"""What every host does on request. It uses the client while it loads, to create its topic."""

from naru_client import Admin, Producer

Admin().request("PUT", "/v1/topics/events", {"partitions": 1})
producer = Producer()


def act(action):
    """Sends the action as a record, unless it is "plain"."""
    if action != "plain":
        producer.send("events", action)
    return action
