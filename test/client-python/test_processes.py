"""The client under Python's own hazards: threads, forks, signals and the end of the interpreter."""

import asyncio
import logging
import signal

import pytest
from naru_client import AsyncProducer
from naru_client._log_relay import BACKLOG_RECORDS_MAX, LogRelay
from naru_client._runtime import get_runtime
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


def test_a_child_of_a_fork_without_python_hooks_can_send(stage):
    stage.create_topic()
    child = stage.spawn("""
        import ctypes
        producer = Producer()
        producer.send(topic, "parent")
        time.sleep(0.5)  # Such a fork needs the other threads to be waiting.
        if ctypes.PyDLL(None).fork() == 0:
            signal.alarm(60)
            producer.send(topic, "child")
            os._exit(0)
        assert os.wait()[1] == 0
    """)
    output_of(child)
    assert stage.stored() == ["parent", "child"]


def test_a_program_exits_if_it_raises_while_a_generator_holds_a_consumer(stage):
    stage.create_topic(2)
    child = stage.spawn("""
        def read():
            with Consumer(topic, group=group) as consumer:
                yield from consumer
        records = read()
        next(records)
        raise ValueError("planned")
    """)
    assert child.communicate(timeout=WAIT_S)[1].endswith("ValueError: planned\n")


@pytest.mark.parametrize("first", ["Producer().send(topic)", "pass"])
def test_a_finalizer_at_exit_can_close_clients_and_its_send_fails_at_once(stage, first):
    stage.create_topic()
    child = stage.spawn(f"""
        class Holder:
            clients, name = [Producer(), Consumer(topic), Worker(topic, group)], topic
            def __del__(self, write=os.write, error_type=NaruError):
                for client in self.clients:
                    client.close()
                try:
                    self.clients[0].send(self.name)
                except error_type as error:
                    write(1, (error.code + " " + error.outcome).encode())
        {first}
        holder = Holder()
    """)
    assert output_of(child) == "closed none"


def test_a_finalizer_on_the_io_thread_closes_a_consumer(stage):
    stage.create_topic(1)
    consumer = stage.member().__enter__()
    assert len(stage.members()) == 1
    get_runtime().loop.call_soon_threadsafe(consumer.close)
    until(lambda: stage.members() == [])


@pytest.mark.parametrize(
    "send", ["Producer(**options).send(topic)", "asyncio.run(AsyncProducer(**options).send(topic))"]
)
def test_calls_fail_when_the_io_thread_has_ended(stage, closed_url, send):
    child = stage.spawn(f"""
        from naru_client._runtime import get_runtime
        loop = get_runtime().loop
        options = dict(brokers="{closed_url}", key=lambda: loop.call_soon_threadsafe(sys.exit) and "key")
        for _ in range(2):
            try:
                {send}
            except NaruError as error:
                print(error.code, error.outcome)
        Producer().close()
        os._exit(0)
    """)
    assert output_of(child) == "closed unknown\nclosed none\n"


def test_a_blocked_call_fails_in_a_child_that_a_signal_handler_forks(stage, proxy):
    stage.create_topic()
    arrived, resume = proxy.hold("/records")
    child = stage.spawn(f"""
        signal.signal(signal.SIGUSR1, lambda *_: os.fork() and os.wait())
        try:
            Producer(brokers="{proxy.url}").send(topic, 0)
        except NaruError as error:
            print(error.code, error.outcome)
    """)
    arrived.wait(WAIT_S)
    child.send_signal(signal.SIGUSR1)
    assert in_thread(child.stdout.readline).result(WAIT_S) == "closed unknown\n"
    resume.set()
    assert (output_of(child), stage.stored()) == ("", [0])


def test_a_send_works_after_a_thread_could_not_be_started(stage):
    stage.create_topic()
    child = stage.spawn("""
        from unittest import mock
        import contextlib
        with mock.patch("threading.Thread.start", side_effect=RuntimeError), contextlib.suppress(RuntimeError):
            Producer().send(topic, 0)
        Producer().send(topic, 1)
    """)
    assert (output_of(child), stage.stored()) == ("", [1])


def test_a_root_log_handler_can_send_records_at_level_debug_and_through_an_outage(stage, proxy):
    stage.create_topic()
    faults = ["refuse"] * 3
    proxy.fault = lambda _: faults.pop() if faults else None
    child = stage.spawn(f"""
        import logging, naru_client._brokers
        naru_client._brokers.OUTAGE_WARNING_S = 0
        os.environ["PYTHONASYNCIODEBUG"] = "1"
        producer = Producer(brokers="{proxy.url}")
        class Handler(logging.Handler):
            def emit(self, record):
                producer.send(topic, getattr(record, "code", record.msg))
        logging.basicConfig(level=logging.DEBUG, handlers=[Handler()])
        logging.info("first")
    """)
    output_of(child)
    assert stage.stored() == ["first", "unreachable"]


@pytest.mark.parametrize(
    "program",
    [
        "Consumer(topic, group=group).__enter__(); os._exit(0)",
        "asyncio.run(AsyncConsumer(topic, group=group).__aenter__())",
    ],
)
def test_a_warning_is_logged_before_a_blocking_call_returns_or_the_program_exits(stage, program):
    child = stage.spawn(f"""
        import logging, naru_client._runtime
        naru_client._runtime.LOG_WAIT_S = 120
        logging.getLogger("naru_client").addFilter(lambda record: time.sleep(0.3) or print(record.code))
        {program}
    """)
    assert output_of(child) == "unknown-topic\n"


def test_the_log_relay_survives_a_failing_handler_and_limits_its_backlog(caplog):
    relay = LogRelay()
    relay.add(logging.makeLogRecord({"name": "naru_client", "levelno": None}))
    for _ in range(BACKLOG_RECORDS_MAX):
        relay.add(logging.makeLogRecord({"name": "naru_client", "levelno": logging.WARNING}))
    relay.thread.start()
    relay.flush(WAIT_S)
    assert len(caplog.records) == BACKLOG_RECORDS_MAX - 1


def test_under_gevent_other_greenlets_run_their_own_loops_and_a_child_leaves_its_parents_requests_alone(stage, proxy):
    stage.create_topic()
    arrived, resume = proxy.hold("/records")
    child = stage.spawn(
        f"""
        import gevent
        async def main():
            loop = asyncio.get_running_loop()
            await AsyncProducer().send(topic, "async")
            assert asyncio.get_running_loop() is loop
        asyncio.run(main())
        sending = gevent.spawn(Producer(brokers="{proxy.url}").send, topic, "parent")
        gevent.select.select([0], [], [])
        from naru_client._runtime import get_runtime
        asyncio.run(asyncio.sleep(0))
        loop, parent = get_runtime().loop, os.getpid()
        def tick():
            if os.getpid() != parent:
                print("the loop of the parent ran")
            loop.call_later(0.01, tick)
        loop.call_soon_threadsafe(tick)
        time.sleep(0.05)
        if (pid := os.fork()) == 0:
            sending.kill()
            time.sleep(0.1)
            Producer().send(topic, "child")
            os._exit(0)
        print(os.waitpid(pid, 0)[1])
        sending.get()
        """,
        first="from gevent import monkey; monkey.patch_all()",
    )
    arrived.wait(WAIT_S)
    print(file=child.stdin, flush=True)
    assert in_thread(child.stdout.readline).result(WAIT_S) == "0\n"
    resume.set()
    output_of(child)
    assert stage.stored() == ["async", "child", "parent"]


@pytest.mark.parametrize("unpatched", ["", "queue=False", "thread=False, select=False"])
def test_under_gevent_a_worker_runs_warnings_arrive_and_no_other_greenlet_sees_the_loop(stage, unpatched):
    stage.create_queue()
    # An executor of Python's own calls a key function, and it needs threads and queues to be patched alike.
    key = "None" if unpatched else "lambda: open(os.environ['NARU_KEY_FILE']).read()"
    child = stage.spawn(
        f"""
        import gevent, logging
        from naru_client._runtime import call
        def check_like_django():
            while True:
                assert asyncio._get_running_loop() is None
                gevent.sleep(0)
        bystander = gevent.spawn(check_like_django)
        Producer(key={key}).send(topic, "job")
        worker = Worker(topic, group)
        worker.run(lambda job: worker.close())
        async def warn():
            logging.getLogger("naru_client").warning("relayed")
        logged = threading.Event()
        logging.root.addHandler(type("Handler", (logging.Handler,), {{"emit": lambda *_: logged.set()}})())
        call(warn())
        assert logged.wait({WAIT_S}) and not bystander.dead
        """,
        first=f"from gevent import monkey; monkey.patch_all({unpatched})",
    )
    output_of(child)


def test_importing_the_client_does_not_let_a_logging_configuration_disable_captured_warnings(stage):
    child = stage.spawn("""
        import logging.config, warnings
        logging.config.dictConfig({"version": 1})
        logging.basicConfig(stream=sys.stdout)
        logging.captureWarnings(True)
        warnings.warn("of the application")
    """)
    assert "of the application" in output_of(child)


def test_a_log_handler_sees_the_context_variables_of_the_call_and_never_runs_on_the_io_thread(stage):
    child = stage.spawn("""
        import contextvars, logging, warnings
        from naru_client._runtime import call, get_runtime
        request_id = contextvars.ContextVar("request_id", default=None)
        class Handler(logging.Handler):
            def emit(self, record):
                print(request_id.get(), threading.current_thread().name)
        logging.root.addHandler(Handler())
        logging.captureWarnings(True)
        async def warn():
            warnings.warn("captured")
        request_id.set("r1")
        call(warn())
    """)
    assert output_of(child) == "r1 naru-log\n"
