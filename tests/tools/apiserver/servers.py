"""Members and Kubernetes API servers in a network namespace, for the checks in this folder."""

import ctypes
import http.client
import json
import os
import signal
import ssl
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import Any

DEADLINE_SECONDS = 180
POLL_SECONDS = 0.1

# Every port is free in a new network namespace. Each server adds its number.
CLIENT_PORT, PEER_PORT, API_PORT = 12370, 12380, 6443
LOOPBACK = "127.0.0.1"
# The API server refuses to advertise a loopback address.
ADVERTISED_ADDRESS = "198.18.0.1"
TOKEN = "test-token"
AUTHORIZATION = f"Bearer {TOKEN}"
CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"

CLONE_NEWNET = 0x40000000

Json = dict[str, Any]
# The HTTP status and the body.
Response = tuple[int, bytes]


class CheckError(Exception):
    """A rule of the test does not hold."""


def require(condition: bool, message: str) -> None:
    if not condition:
        raise CheckError(message)


def wait_for(what: str, condition: Callable[[], bool], seconds: float = DEADLINE_SECONDS) -> None:
    """Polls until the condition holds. A server that is unreachable counts as not yet."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        with suppress(OSError, http.client.HTTPException):
            if condition():
                return
        time.sleep(POLL_SECONDS)
    raise CheckError(f"waited {seconds:.0f} s for {what}")


def send(connection: http.client.HTTPConnection, method: str, path: str, body: Json | None, **headers: str) -> Response:
    """Sends a request, and leaves the connection open."""
    text = None if body is None else json.dumps(body).encode()
    connection.request(method, path, text, {"Content-Type": "application/json", **headers})
    response = connection.getresponse()
    return response.status, response.read()


def exchange(connection: http.client.HTTPConnection, path: str, body: Json | None, **headers: str) -> Response:
    """Sends a GET, or a POST if there is a body, and closes the connection."""
    with closing(connection):
        return send(connection, "GET" if body is None else "POST", path, body, **headers)


def create_certificate(name: str, issuer: str | None = None) -> None:
    """Writes `NAME.crt` and `NAME.key` for this common name and the loopback address. The default issuer is itself."""
    flags = ["-subj", f"/CN={name}", "-addext", f"subjectAltName=IP:{LOOPBACK}"]
    flags += ["-newkey", "rsa:2048", "-nodes", "-keyout", f"{name}.key", "-out", f"{name}.crt"]
    if issuer:
        flags += ["-CA", f"{issuer}.crt", "-CAkey", f"{issuer}.key", "-addext", "basicConstraints=CA:FALSE"]
    subprocess.run(["openssl", "req", "-x509", *flags], check=True, capture_output=True)


class Process:
    """A program that can be started again, with its output in `NAME.log`."""

    def __init__(self, name: str, command: list[str]) -> None:
        self.name = name
        self.command = command
        self.child: subprocess.Popen[bytes] | None = None

    def start(self, *flags: str) -> None:
        self.kill()
        with Path(f"{self.name}.log").open("ab") as log:
            # An empty environment keeps the caller's proxies and settings out.
            self.child = subprocess.Popen([*self.command, *flags], stdout=log, stderr=log, env={})

    def kill(self) -> None:
        if self.child:
            self.child.kill()
            self.child.wait(DEADLINE_SECONDS)
            self.child = None

    def require_running(self) -> None:
        require(self.child is not None and self.child.poll() is None, f"{self.name} has exited")


class Member(Process):
    """One of three members. With `tls`, its client port uses TLS, and `flags` must name its certificate."""

    def __init__(self, binary: str, number: int, *flags: str, tls: ssl.SSLContext | None = None) -> None:
        self.port = CLIENT_PORT + number
        self.tls = tls
        self.url = f"{'https' if tls else 'http'}://{LOOPBACK}:{self.port}"
        peers = [f"http://{LOOPBACK}:{PEER_PORT + other}" for other in range(3)]
        common = [
            f"--name=member{number}",
            f"--listen-client-urls={self.url}",
            f"--advertise-client-urls={self.url}",
            f"--listen-peer-urls={peers[number]}",
            f"--initial-advertise-peer-urls={peers[number]}",
            "--initial-cluster=" + ",".join(f"member{other}={url}" for other, url in enumerate(peers)),
        ]
        super().__init__(f"member{number}", [binary, "etcd", *common, *flags])

    def connect(self) -> http.client.HTTPConnection:
        if self.tls:
            return http.client.HTTPSConnection(LOOPBACK, self.port, timeout=DEADLINE_SECONDS, context=self.tls)
        return http.client.HTTPConnection(LOOPBACK, self.port, timeout=DEADLINE_SECONDS)

    def request(self, path: str, body: Json | None = None) -> Response:
        return exchange(self.connect(), path, body)

    def is_healthy(self) -> bool:
        self.require_running()
        return self.request("/health")[0] == http.HTTPStatus.OK


class ApiServer(Process):
    """A kube-apiserver. `flags` must say how it reaches the members."""

    def __init__(self, binary: str, name: str, number: int, *flags: str) -> None:
        self.port = API_PORT + number
        # One key serves for TLS and for the tokens of service accounts.
        create_certificate(name)
        Path("tokens.csv").write_text(f"{TOKEN},admin,admin,system:masters\n")
        self.tls = ssl.create_default_context(cafile=f"{name}.crt")
        common = [
            f"--request-timeout={DEADLINE_SECONDS}s",
            f"--bind-address={LOOPBACK}",
            f"--secure-port={self.port}",
            f"--advertise-address={ADVERTISED_ADDRESS}",
            f"--tls-cert-file={name}.crt",
            f"--tls-private-key-file={name}.key",
            "--token-auth-file=tokens.csv",
            "--service-account-issuer=https://apiserver.test",
            f"--service-account-key-file={name}.key",
            f"--service-account-signing-key-file={name}.key",
            "--service-cluster-ip-range=198.18.128.0/24",
        ]
        super().__init__(name, [binary, *common, *flags])

    def connect(self) -> http.client.HTTPConnection:
        return http.client.HTTPSConnection(LOOPBACK, self.port, timeout=DEADLINE_SECONDS, context=self.tls)

    def request(self, path: str, body: Json | None = None) -> Response:
        return exchange(self.connect(), path, body, Authorization=AUTHORIZATION)

    def is_ready(self) -> bool:
        self.require_running()
        return all(self.request(path)[0] == http.HTTPStatus.OK for path in ("/readyz", "/api/v1/namespaces/default"))


def enter_network_namespace() -> None:
    """Moves this process, before it has threads, into a namespace that has only the loopback device."""
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET) != 0:
        sys.exit(f"cannot create a network namespace: {os.strerror(ctypes.get_errno())}; run the test as root")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    subprocess.run(["ip", "address", "add", f"{ADVERTISED_ADDRESS}/32", "dev", "lo"], check=True)


def print_logs() -> None:
    for log in sorted(Path().glob("*.log")):
        lines = log.read_text(errors="replace").splitlines()[-15:]
        print(f"== end of {log}", *(line[:400] for line in lines), sep="\n", file=sys.stderr)


def run_check(usage: str | None, check: Callable[[str, str, ExitStack], None]) -> None:
    """Calls `check` with the paths of Setstone and kube-apiserver, in a new network namespace and folder."""
    if len(sys.argv) != 2 or not os.access(sys.argv[1], os.X_OK):
        sys.exit(usage)
    setstone = str(Path(sys.argv[1]).resolve())
    apiserver = subprocess.check_output([Path(__file__).resolve().with_name("build")], text=True).strip()
    enter_network_namespace()
    # An exit runs the cleanup; the default action of SIGTERM does not.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    began = time.monotonic()
    with ExitStack() as cleanup:
        os.chdir(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="setstone-apiserver-")))
        try:
            check(setstone, apiserver, cleanup)
        except Exception as error:
            print_logs()
            if isinstance(error, CheckError):
                sys.exit(f"FAILED: {error}")
            raise
    print(f"passed in {time.monotonic() - began:.0f} s")
