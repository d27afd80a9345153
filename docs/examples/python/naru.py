import contextlib, http.client, json, logging, os, pathlib, random, signal, ssl, threading, time, urllib.parse

BROKER = urllib.parse.urlsplit(os.environ.get("NARU_SERVER", "http://localhost:7070"))
KEY_FILE = os.environ.get("NARU_KEY_FILE")
TLS = ssl.create_default_context(cafile=os.environ.get("NARU_CA")) if BROKER.scheme == "https" else None
stopping = []  # The signals received. An Event can deadlock if a second signal interrupts its set().

class NaruError(Exception):
    def __init__(self, code, detail, retryable):
        super().__init__(f"{code}: {detail}")
        self.code, self.retryable = code, retryable

def call(method, path, body=None, headers=None, timeout=120):
    """Sends a request, and retries temporary failures for `timeout` seconds."""
    data = None if body is None else json.dumps(body).encode()
    headers = {"Content-Type": "application/json", **(headers or {})}
    if KEY_FILE:
        headers["Authorization"] = "Bearer " + pathlib.Path(KEY_FILE).read_text().strip()
    deadline, delay = time.monotonic() + timeout, 0.1
    while True:
        try:
            return send(method, path, data, headers, min(30, max(1, deadline - time.monotonic())))
        except NaruError as error:
            if stopping:
                deadline = min(deadline, time.monotonic() + 10)
            if not error.retryable or time.monotonic() + delay > deadline:
                raise
            logging.warning("retrying %s %s: %s", method, path, error)
        time.sleep(delay * random.uniform(0.5, 1))
        delay = min(delay * 2, 2)

def send(method, path, data, headers, timeout):
    if TLS:
        connection = http.client.HTTPSConnection(BROKER.netloc, timeout=timeout, context=TLS)
    else:
        connection = http.client.HTTPConnection(BROKER.netloc, timeout=timeout)
    try:
        connection.request(method, BROKER.path.rstrip("/") + path, data, headers)
        response = connection.getresponse()
        status, content = response.status, response.read()
    except (OSError, http.client.HTTPException) as error:
        raise NaruError("unreachable", error, not isinstance(error, ssl.SSLCertVerificationError)) from None
    finally:
        connection.close()
    if status < 300:
        return json.loads(content)
    if response.headers.get_content_type() == "application/problem+json":
        problem = json.loads(content)
        raise NaruError(problem["code"], problem["detail"], problem["retryable"])
    raise NaruError("proxy", f"status {status}", status == 429 or status >= 500)  # Not the broker's response.

def stop_on_signals():
    """Makes Ctrl-C and SIGTERM add to `stopping`, so that the program can finish its current record."""
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda received, _: stopping.append(received))

@contextlib.contextmanager
def keep_alive(seconds, path, body):
    """Repeats a POST request in the background while the `with` block runs."""
    done = threading.Event()
    def repeat():
        while not done.wait(seconds):
            try:
                call("POST", path, body, timeout=seconds)
            except NaruError as error:
                logging.warning("POST %s failed: %s", path, error)
    threading.Thread(target=repeat, daemon=True).start()
    try:
        yield
    finally:
        done.set()
