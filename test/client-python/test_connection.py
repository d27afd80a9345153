"""How the client reaches a broker: URLs, proxies, TLS files and slow responses."""

import os
import ssl
import subprocess
import threading
import time
import traceback
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from naru_client import Admin, KeyStore, NaruError


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        self.server.requests.append((self.client_address, self.headers["authorization"]))
        self.send_response(int(self.path[1:]))
        self.send_header("content-length", "0")
        self.end_headers()

    def log_message(self, *_):
        pass


@pytest.fixture
def serve(stage):
    """Starts a server that responds with the status in the path. Returns its address and the list of its requests."""

    def start(context=None):
        server = stage.cleanup.enter_context(ThreadingHTTPServer(("127.0.0.1", 0), _Handler))
        server.requests = []
        if context is not None:
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        stage.cleanup.callback(server.shutdown)
        return f"127.0.0.1:{server.server_port}", server.requests

    return start


def create_certificate(folder, name, host="IP:127.0.0.1"):
    command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -subj /CN=test"
    command += f" -keyout {name}.key -out {name}.pem -addext subjectAltName={host}"
    subprocess.run(command.split(), cwd=folder, check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(folder / f"{name}.pem", folder / f"{name}.key")
    return context


def test_clients_with_the_same_ca_file_share_a_connection_until_the_file_changes(serve, tmp_path, monkeypatch):
    address, requests = serve(create_certificate(tmp_path, "ca"))
    monkeypatch.setenv("NARU_CA", str(tmp_path / "ca.pem"))
    for _ in range(200):
        Admin(brokers=f"https://{address}").request("GET", "/200")
    assert (len(requests), len(set(requests))) == (200, 1)
    create_certificate(tmp_path, "other")
    os.replace(tmp_path / "other.pem", tmp_path / "ca.pem")
    with pytest.raises(NaruError, match="set NARU_CA"):
        Admin(brokers=f"https://{address}").request("GET", "/200")


def test_the_error_for_a_wrong_host_name_does_not_advise_setting_the_ca(serve, tmp_path, monkeypatch):
    address, _ = serve(create_certificate(tmp_path, "ca", "DNS:elsewhere.test"))
    monkeypatch.setenv("NARU_CA", str(tmp_path / "ca.pem"))
    with pytest.raises(NaruError, match="mismatch") as raised:
        Admin(brokers=f"https://{address}").request("GET", "/200")
    assert "NARU_CA" not in str(raised.value)


def test_the_403_of_a_proxy_is_reported_as_a_response_and_stays_retryable(serve):
    address, _ = serve()
    with pytest.raises(NaruError, match=f"^http://{address} returned status 403") as raised:
        Admin(brokers=f"http://{address}", timeout_ms=1).request("GET", "/403")
    assert (raised.value.code, raised.value.retryable) == ("unreachable", True)


def test_the_password_of_a_url_is_sent_and_appears_in_no_error(serve, closed_url, monkeypatch):
    monkeypatch.delenv("NARU_KEY_FILE")
    address, requests = serve()
    urls = [url.replace("//", "//ann:hunter%402@") for url in (f"http://{address}", closed_url)]
    Admin(brokers=urls[0]).request("GET", "/200")
    assert requests[0][1] == "Basic YW5uOmh1bnRlckAy"
    urls += [f"{start}@{address}" for start in ("ann:hunter", "http://ann:hunter/2", "http://ann:hunter,2")]
    for url in urls:
        with pytest.raises((NaruError, ValueError)) as raised:
            Admin(brokers=url, timeout_ms=1).request("GET", "/403")
        assert "hunter" not in "".join(traceback.format_exception(raised.value))


@pytest.mark.parametrize("kind", ["reader", "member"])
def test_a_consumer_waits_for_a_fetch_from_a_slow_archive(stage, proxy, monkeypatch, kind):
    stage.create_topic(1)
    consumer = getattr(stage, kind)(brokers=proxy.url)
    path = {"reader": "/records", "member": "/poll"}[kind]
    proxy.once(path, lambda: time.sleep(0.6))
    monkeypatch.setattr("naru_client._brokers.SILENCE_TIMEOUT_S", 0.3)
    with consumer:
        assert (next(iter(consumer)).value, proxy.count(path)) == (0, 1)


def test_an_interrupted_wait_for_a_key_asks_only_for_the_rest(stage, proxy):
    stage.create_topic(keyIndex="on")
    proxy.once("/keys/", lambda: "lose")
    assert KeyStore(stage.topic, brokers=proxy.url).get("absent", wait_ms=300) is None
    assert [path.rpartition("wait=")[2] for path in proxy.paths if "/keys/" in path][1:] == ["0ms"]
