"""Following `Naru-Leader`. Two proxies in front of one broker stand for a balancer and a leader."""

import asyncio

import pytest
from faulty_proxy import FaultyProxy
from naru_client import Producer, _leaders
from naru_client._brokers import Brokers
from naru_client._leaders import LeaderRoutes
from naru_client._runtime import call
from stage import in_thread, until


@pytest.fixture
def leader(proxy):
    with FaultyProxy(f"http://{proxy.broker}") as server:
        proxy.leader = server.url
        yield server
        server.shutdown()


@pytest.mark.parametrize(
    ("policy", "listed", "named", "is_followed"),
    [
        ("listed", ["http://a", "http://b"], "http://b", True),
        ("listed", ["http://a"], "http://b", False),
        ("listed", ["https://a", "http://b"], "http://b", False),
        ("none", ["http://a", "http://b"], "http://b", False),
        ("any", ["http://a"], "http://b", True),
        ("any", ["https://a"], "https://b", True),
        ("any", ["https://a"], "http://b", False),
        ("any", ["http://a"], "b:7070", False),
    ],
)
def test_only_an_allowed_address_is_probed_and_followed(policy, listed, named, is_followed):
    probed = []

    async def probe(url):
        probed.append(url)
        return True

    async def follow():
        routes = LeaderRoutes(policy, listed, probe)
        for _ in range(2):
            routes.note_hint("/v1/topics/t/queues/q/receive", named)
        assert routes.url_for("/v1/topics/t/queues/q/ack") is None
        await asyncio.sleep(0)
        assert routes.url_for("/v1/topics/t/queues/other/ack") is None
        return routes.url_for("/v1/topics/t/queues/q/ack")

    assert (call(follow()), probed) == ((named, [named]) if is_followed else (None, []))


def test_a_route_follows_the_latest_verdict_on_its_address(monkeypatch):
    now, works, probed = 0, False, []
    monkeypatch.setattr(_leaders, "monotonic", lambda: now)
    monkeypatch.setattr(_leaders, "ROUTES_MAX", 2)

    async def probe(url):
        probed.append(url)
        return works

    routes = LeaderRoutes("listed", ["http://b"], probe)

    async def hint(path, named="http://b"):
        """Returns the groups that have a route, and the number of probes."""
        routes.note_hint(f"/v1/{path}", named)
        await asyncio.sleep(0)
        return "".join(group for group in "xyz" if routes.url_for(f"/v1/groups/{group}")), len(probed)

    assert call(hint("groups/x")) == call(hint("groups/x")) == ("", 1)
    now, works = 30, True
    assert call(hint("groups/x")) == call(hint("groups/x", None)) == call(hint("whoami")) == ("x", 2)
    assert routes.url_for("/v1/whoami") is None
    assert [call(hint("groups/y")), call(hint("groups/z"))] == [("xy", 2), ("yz", 2)]
    assert call(hint("groups/y", "http://unlisted")) == ("z", 2)
    routes.note_failure("http://b")
    assert call(hint("groups/x")) == ("", 2)


def test_an_unknown_policy_is_rejected():
    with pytest.raises(ValueError, match="follow_leader must be"):
        Producer(follow_leader=True)


def test_producers_workers_and_members_move_to_a_listed_leader_and_return_if_it_fails(stage, proxy, leader):
    stage.create_queue()
    brokers = [proxy.url, leader.url]
    producer, worker, member = (create(brokers=brokers) for create in (stage.producer, stage.work, stage.member))
    consumed = []
    in_thread(lambda: [consumed.append(record.value) for record in member])
    until(lambda: producer.send(stage.topic, 0) and all(map(leader.count, ["/records", "/receive", "/poll"])))
    leader.fault = lambda path: "refuse"
    for value in (1, 2):
        producer.send(stage.topic, value)
        until(lambda value=value: value in consumed and value in worker.values)
    worker.close()
    member.close()


@pytest.mark.parametrize("fault", ["hold", "refuse", "html"])
def test_an_address_that_fails_its_probe_gets_no_request(stage, proxy, leader, fault):
    stage.create_topic()
    leader.fault = lambda path: fault
    if fault == "hold":
        stage.cleanup.callback(leader.hold("/")[1].set)
    producer = stage.producer(brokers=proxy.url, follow_leader="any")
    until(lambda: producer.send(stage.topic, 0) and leader.paths)
    for value in range(5):
        producer.send(stage.topic, value)
    assert leader.paths == ["/v1/whoami"]


def test_a_broker_that_refuses_the_key_fails_its_probe(proxy):
    assert [call(Brokers(proxy.url, key, None)._probe(proxy.url)) for key in (None, "wrong")] == [True, False]
