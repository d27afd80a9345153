"""However a program ends, its added records are stored, or it says that they are not."""

import signal

import pytest
from stage import WAIT_S

# The statement that ends the program, and the exit status if its records are stored.
ENDINGS = {
    "return": ("pass", 0),
    "exception": ("raise ValueError", 1),
    "sys.exit(0)": ("sys.exit(0)", 0),
    "sys.exit(3)": ("sys.exit(3)", 3),
    "SIGTERM": ("os.kill(os.getpid(), signal.SIGTERM); time.sleep(999)", -signal.SIGTERM),
    "SIGTERM at the end": ("os.kill(os.getpid(), signal.SIGTERM)", -signal.SIGTERM),
    "Ctrl-C": ("os.kill(os.getpid(), signal.SIGINT); time.sleep(999)", -signal.SIGINT),
}
PROGRAMS = {
    "global": "producer = Producer({options}); producer.add(topic, 1); {ending}",
    "with": "with Producer({options}) as producer: producer.add(topic, 1); {ending}",
    "async with": """async def main():
            async with AsyncProducer({options}) as producer: await producer.add(topic, 1); {ending}
        asyncio.run(main())""",
}


def run(stage, program, ending, options="", silence_s=WAIT_S):
    if program == "async with":
        ending = ending.replace("time.sleep", "await asyncio.sleep")
    child = stage.spawn(f"""
        import naru_client._record_buffer as buffer
        buffer.LINGER_S = 999
        buffer.EXIT_SILENCE_S = buffer.TERMINATION_SILENCE_S = {silence_s}
        {PROGRAMS[program].format(options=options, ending=ending)}
    """)
    errors = child.communicate(timeout=WAIT_S)[1]
    return child.returncode, errors


@pytest.mark.parametrize("program", PROGRAMS)
@pytest.mark.parametrize("ending", ENDINGS)
def test_an_ending_stores_the_added_records_and_keeps_its_exit_status(stage, program, ending):
    stage.create_topic()
    statement, status = ENDINGS[ending]
    assert (run(stage, program, statement)[0], stage.stored()) == (status, [1])


@pytest.mark.parametrize("ending", ENDINGS)
def test_an_ending_during_an_outage_logs_the_loss(stage, closed_url, ending):
    _, errors = run(stage, "global", ENDINGS[ending][0], f"brokers='{closed_url}'", silence_s=0.1)
    assert "1 records passed to add() may be lost" in errors


def test_sigterm_stores_a_record_that_a_thread_has_added_after_a_flush(stage):
    stage.create_topic()
    adding = "thread = threading.Thread(target=producer.add, args=(topic, 2)); thread.start(); thread.join()"
    status, _ = run(stage, "global", f"producer.flush(); {adding}; {ENDINGS['SIGTERM'][0]}")
    assert (status, stage.stored()) == (-signal.SIGTERM, [1, 2])


def test_sigterm_during_an_outage_does_not_wait_as_long_as_an_exit(stage, closed_url):
    child = stage.spawn(f"""
        import naru_client._record_buffer as buffer
        buffer.EXIT_SILENCE_S, buffer.TERMINATION_SILENCE_S = 999, 0.1
        Producer(brokers="{closed_url}").add(topic, 1)
        {ENDINGS["SIGTERM"][0]}
    """)
    assert "1 records passed to add() may be lost" in child.communicate(timeout=WAIT_S)[1]


@pytest.mark.parametrize("then", ["time.sleep(999)", "sum(range(10**13))"])
def test_sigterm_ends_a_daemonic_process_and_even_its_c_code_after_a_flush(stage, then):
    stage.create_topic()
    flush = "producer.flush()" if then.startswith("sum") else "pass"
    child = stage.spawn(f"""
        import multiprocessing
        def add():
            producer = Producer(); producer.add(topic, 1); {flush}
            os.system(f'(sleep 0.2; kill {{os.getpid()}}) &'); {then}
        process = multiprocessing.get_context("fork").Process(target=add, daemon=True)
        process.start(); process.join(); sys.exit(-process.exitcode)
    """)
    assert (child.wait(WAIT_S), stage.stored()) == (signal.SIGTERM, [1])


def test_sigterm_ends_a_busy_loop_under_gevent(stage):
    stage.create_topic()
    code = "Producer().add(topic, 1); os.kill(os.getpid(), signal.SIGTERM); all(True for _ in iter(int, 1))"
    child = stage.spawn(code, first="import gevent.monkey; gevent.monkey.patch_all()")
    assert child.wait(WAIT_S) == -signal.SIGTERM


@pytest.mark.parametrize("program", ["with", "async with"])
@pytest.mark.parametrize("fault", ["key-required", "delivery-timeout"])
def test_a_successful_exit_inside_a_block_fails_if_a_record_is_not_stored(stage, closed_url, program, fault):
    stage.create_topic(cleanup="compact")
    options = f"brokers='{closed_url}', delivery_timeout_ms=300" if fault == "delivery-timeout" else ""
    status, errors = run(stage, program, "sys.exit(0)", options)
    assert status == 1 and errors.endswith(f"({fault})\n")


@pytest.mark.parametrize(
    "install",
    [
        "signal.signal(signal.SIGTERM, lambda *_: None)",
        "signal.signal(signal.SIGTERM, signal.SIG_IGN)",
        "import ctypes; ctypes.CDLL(None).signal(signal.SIGTERM, ctypes.CDLL(None).getpid)",
    ],
)
def test_add_leaves_sigterm_to_a_host_that_handles_it(stage, install):
    stage.create_topic()
    ending = "os.kill(os.getpid(), signal.SIGTERM); producer.flush()"
    child = stage.spawn(f"{install}; producer = Producer(); producer.add(topic, 1); {ending}")
    assert (child.wait(WAIT_S), stage.stored()) == (0, [1])


def test_sigterm_stays_pending_while_the_host_blocks_it(stage):
    stage.create_topic()
    child = stage.spawn("""
        Producer().send(topic, 1)
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
        os.kill(os.getpid(), signal.SIGTERM)
        sys.exit(3 if signal.sigpending() == {signal.SIGTERM} else 4)
    """)
    assert child.wait(WAIT_S) == 3


@pytest.mark.parametrize("at_first_call", ["SIG_BLOCK", "SIG_UNBLOCK"])
@pytest.mark.parametrize("at_run", ["SIG_BLOCK", "SIG_UNBLOCK"])
def test_a_process_that_a_handler_starts_blocks_sigterm_only_if_the_caller_of_run_does(stage, at_first_call, at_run):
    stage.create_queue()
    child = stage.spawn(f"""
        import subprocess
        signal.pthread_sigmask(signal.{at_first_call}, [signal.SIGTERM])
        Producer().send(topic, 1)
        signal.pthread_sigmask(signal.{at_run}, [signal.SIGTERM])
        terminate = "import signal; signal.raise_signal(signal.SIGTERM)"
        worker = Worker(topic, group)
        worker.run(lambda job: (print(subprocess.call([sys.executable, "-c", terminate])), worker.stop()))
    """)
    assert int(child.stdout.readline()) == (0 if at_run == "SIG_BLOCK" else -signal.SIGTERM)


# What a host does after the first `add`, and the exit status that it has without that call.
LATER_HOSTS = {
    "restores the earlier handler": (
        "earlier = handle(lambda *_: handle(earlier)); {kill}; sys.exit(3)",
        3,
    ),
    "chains to the earlier handler": (
        "earlier = handle(lambda *a: earlier(*a) if callable(earlier) else sys.exit(3)); {kill}",
        3,
    ),
    "replaces only the default": (
        "signal.getsignal(signal.SIGTERM) is signal.SIG_DFL and handle(lambda *_: sys.exit(3)); {kill}",
        3,
    ),
    "wants the wake-up descriptor": ("sys.exit(3 if signal.set_wakeup_fd(-1) == -1 else 4)", 3),
    "handles the signal for a while": (
        "handle(handle(signal.SIG_IGN)); producer.flush(); producer.add(topic, 1); {kill}",
        -signal.SIGTERM,
    ),
    "closes the producer and holds the interpreter lock": (
        "producer.close(); os.system(f'(sleep 0.2; kill {{os.getpid()}}) &'); sum(range(10**13))",
        -signal.SIGTERM,
    ),
    "flushes the producer and holds the interpreter lock": (
        "producer.flush(); os.system(f'(sleep 0.2; kill {{os.getpid()}}) &'); sum(range(10**13))",
        -signal.SIGTERM,
    ),
    "terminates a child that it has just forked": (
        "pid = os.fork() or time.sleep(999); os.kill(pid, signal.SIGTERM); sys.exit(os.waitpid(pid, 0)[1])",
        signal.SIGTERM,
    ),
}


@pytest.mark.parametrize("host", LATER_HOSTS)
def test_add_does_not_change_what_a_later_host_does_with_sigterm(stage, host):
    stage.create_topic()
    statements, status = LATER_HOSTS[host]
    ending = statements.format(kill="os.kill(os.getpid(), signal.SIGTERM); producer.flush()")
    ending = f"handle = lambda handler: signal.signal(signal.SIGTERM, handler); {ending}"
    assert (run(stage, "global", ending)[0], set(stage.stored())) == (status, {1})
