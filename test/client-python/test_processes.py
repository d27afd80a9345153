"""The client under Python's own hazards: threads, forks, signals and the end of the interpreter."""

import asyncio
import signal

import pytest
from naru_client import AsyncProducer
from stage import WAIT_S, in_thread, until


def output_of(child, text=""):
    out, err = child.communicate(text, WAIT_S)
    assert child.returncode == 0 and "Traceback" not in err and "Unclosed" not in err, err
    return out


def test_threads_and_event_loops_can_share_a_producer(stage):
    stage.create_topic(partitions=3)
    producer, async_producer = stage.producer(), stage.producer(AsyncProducer)

    def send(key):
        for n in range(0, 20, 2):
            producer.send(stage.topic, [key, n], key=key)
            asyncio.run(async_producer.send(stage.topic, [key, n + 1], key=key))

    for thread in [in_thread(send, key) for key in "abcdef"]:
        thread.result(WAIT_S)
    assert sorted(stage.stored(), key=lambda value: value[0]) == [[key, n] for key in "abcdef" for n in range(20)]


def test_a_forked_child_uses_the_producer_and_disturbs_nothing_of_its_parent(stage, proxy):
    stage.create_topic()
    arrived, resume = proxy.hold("/records")
    child = stage.spawn(f"""
        import gc
        producer = Producer(brokers="{proxy.url}")
        with Consumer(topic, group=group) as consumer:
            sending = threading.Thread(target=producer.send, args=(topic, "parent"))
            sending.start()
            input()
            if os.fork() == 0:
                signal.alarm({int(WAIT_S)})
                gc.collect()
                with producer:
                    producer.send(topic, "child")
                try:
                    next(iter(consumer))
                except RuntimeError as error:
                    sys.exit(0 if "parent process" in str(error) else 1)
                sys.exit(1)
            print(os.wait()[1], len(Admin().request("GET", "/v1/groups/" + group)["members"]))
            sending.join()
    """)
    arrived.wait(WAIT_S)
    print(file=child.stdin, flush=True)
    assert child.stdout.readline() == "0 1\n"
    resume.set()
    output_of(child)
    assert sorted(stage.stored()) == ["child", "parent"]


def test_a_process_that_a_handler_forks_can_be_terminated(stage):
    stage.create_queue(1)
    child = stage.spawn("""
        import multiprocessing
        def handle(job):
            process = multiprocessing.get_context("fork").Process(target=signal.raise_signal, args=(signal.SIGTERM,))
            process.start()
            process.join()
            print(process.exitcode)
            worker.stop()
        worker = Worker(topic, group)
        worker.run(handle)
    """)
    assert output_of(child) == "-15\n"


def test_a_send_works_while_the_interpreter_exits(stage):
    stage.create_topic()
    child = stage.spawn("""
        import atexit
        Producer().send(topic, 0)
        atexit.register(Producer(brokers=os.environ["NARU_SERVER"].replace("127.0.0.1", "localhost")).send, topic, 1)
    """)
    output_of(child)
    assert stage.stored() == [0, 1]


@pytest.mark.parametrize("run", ["Worker(topic, group).run(handle)", "asyncio.run(run_two())"])
def test_sigterm_lets_the_running_job_finish(stage, run):
    stage.create_queue(1)
    child = stage.spawn(f"""
        def handle(job):
            os.kill(os.getpid(), signal.SIGTERM)
            time.sleep(0.5)
        async def run_two():
            await asyncio.gather(*(AsyncWorker(topic, group).run(handle) for _ in range(2)))
        {run}
        assert signal.getsignal(signal.SIGTERM) is signal.SIG_DFL
    """)
    output_of(child)
    assert stage.counts("completed", "failed", "leased") == [1, 0, 0]


def test_a_worker_leaves_sigterm_to_an_application_that_handles_it(stage):
    stage.create_queue(1)
    child = stage.spawn("""
        worker = Worker(topic, group)
        signal.signal(signal.SIGTERM, lambda *_: (worker.close(), print("closed")))
        worker.run(lambda job: os.kill(os.getpid(), signal.SIGTERM))
    """)
    assert (output_of(child), stage.counts("completed")) == ("closed\n", [1])


@pytest.mark.nightly
@pytest.mark.parametrize(
    "run",
    [
        "Worker(topic, group).run(lambda job: print() or time.sleep(999))",
        "asyncio.run(AsyncWorker(topic, group).run(lambda job: print() or asyncio.sleep(999)))",
    ],
)
def test_ctrl_c_returns_the_running_job_without_a_counted_attempt(stage, run):
    stage.create_queue(1)
    child = stage.spawn(run)
    child.stdout.readline()
    child.send_signal(signal.SIGINT)
    assert child.communicate(timeout=WAIT_S)[1].endswith("KeyboardInterrupt\n")
    assert stage.counts("completed", "failed", "leased") == [0, 0, 0]


def test_ctrl_c_ends_a_send_during_an_outage_and_a_member_leaves(stage, proxy):
    stage.create_topic(5)
    proxy.fault = lambda _: "refuse"
    child = stage.spawn(f"""
        with Consumer(topic, group=group) as consumer, Producer(brokers="{proxy.url}") as producer:
            for record in consumer:
                if record.value == 2:
                    producer.send(topic)
    """)
    until(lambda: len(proxy.paths) > 1)
    child.send_signal(signal.SIGINT)
    assert "KeyboardInterrupt" in child.communicate(timeout=WAIT_S)[1]
    assert (stage.committed(), stage.members()) == (2, [])
