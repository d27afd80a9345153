"""The client's time limits that a busy host can exceed. Tests that are not marked `nightly` raise them."""

from naru_client import _brokers, _group_feed, _queue_session, _runtime, _worker

LIMITS = {
    _brokers: ["CONNECT_TIMEOUT_S", "SILENCE_TIMEOUT_S", "PROBE_TIMEOUT_S"],
    _group_feed: ["FINAL_COMMIT_TIMEOUT_S", "LEAVE_TIMEOUT_S", "TOPIC_CHECK_TIMEOUT_S"],
    _queue_session: ["LAST_REPORT_TIMEOUT_S"],
    _runtime: ["EXIT_TIMEOUT_S"],
    _worker: ["FINAL_SETTLE_S"],
}


def raise_time_limits(assign=setattr):
    for module, names in LIMITS.items():
        for name in names:
            assign(module, name, 120)
