"""Runs members of any version on loopback, and calls their JSON gateway."""

import base64
import json
import random
import re
import subprocess
import time
import urllib.error
import urllib.request
from pathlib import Path

FIXTURES = Path(__file__).resolve().parents[2] / "fixtures/releases"
DEADLINE_SECONDS = 60
# Without an empty handler, a proxy in the environment would get the calls.
HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class Failure(Exception):
    """A member does not behave as expected."""


def equal(what, found, expected):
    if found == expected:
        return
    if isinstance(found, dict) and isinstance(expected, dict):
        key = min(key for key in {*found, *expected} if found.get(key) != expected.get(key))
        what, found, expected = f"{what}, at {key!r}", found.get(key), expected.get(key)
    raise Failure(f"{what}: {found!r:.200} instead of {expected!r:.200}")


def until(what, attempt):
    """Returns the first true result of `attempt`. A failed call counts as a false one."""
    deadline, error = time.monotonic() + DEADLINE_SECONDS, ""
    while time.monotonic() < deadline:
        try:
            if result := attempt():
                return result
        except OSError as failure:
            error = f" ({failure})"
        time.sleep(0.05)
    raise Failure(f"never true: {what}{error}")


def encode(data):
    return base64.b64encode(data if isinstance(data, bytes) else data.encode()).decode()


def decode(text):
    return base64.b64decode(text).decode("latin-1")


def pair(key, value):
    return {"key": encode(key), "value": encode(value)}


def prefix(text):
    return {"key": encode(text), "range_end": encode(text[:-1] + chr(ord(text[-1]) + 1))}


EVERYTHING = {"key": encode("\0"), "range_end": encode("\0")}


class Member:
    """A data directory with its addresses, and the process that serves it."""

    def __init__(self, binary, volume, host, flags):
        self.binary, self.volume, self.host, self.flags = binary, volume, host, flags
        # The ports are below the ephemeral ones.
        self.endpoint, self.admin = f"{host}:12379", f"{host}:12381"
        self.log = volume.with_suffix(".log")
        self.process = self.password = self.token = None

    def start(self, *flags, wrapper=()):
        addresses = ["--listen-client", self.endpoint, "--listen-admin", self.admin]
        serve = [self.binary, "serve", "--exit-with-stdin", "--data-dir", self.volume, *addresses, *self.flags, *flags]
        with self.log.open("a") as log:
            self.process = subprocess.Popen([*wrapper, *serve], stdin=subprocess.PIPE, stdout=log, stderr=log)
        self.token = None

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.communicate()
        self.process = None

    def stop(self):
        self.process.terminate()
        equal("the exit code", self.process.wait(DEADLINE_SECONDS), 0)
        self.kill()

    def send(self, url, body=None, timeout=20):
        if self.process and self.process.poll() is not None:
            raise Failure(f"member {self.volume.name} has exited with {self.process.returncode}")
        headers = {"Authorization": self.token} if self.token else {}
        try:
            with HTTP.open(urllib.request.Request(url, body, headers), timeout=timeout) as response:
                return json.load(response)
        except urllib.error.HTTPError as error:
            raise OSError(f"{url}: {error.read().decode().strip()}") from error

    def call(self, path, body=None, timeout=20):
        if self.password and not self.token:
            login = json.dumps({"name": "root", "password": self.password}).encode()
            self.token = self.send(f"http://{self.endpoint}/v3/auth/authenticate", login)["token"]
        return self.send(f"http://{self.endpoint}/v3/{path}", json.dumps(body or {}).encode(), timeout)

    def status(self):
        return self.send(f"http://{self.admin}/status")

    def serves(self):
        def answers():
            status = self.status()
            # A standby refuses linearizable reads.
            return status["ready"] and (status.get("follows") or self.revision())

        until(f"member {self.volume.name} serves", answers)

    def revision(self):
        return int(self.call("kv/range", {"key": encode("any")})["header"]["revision"])

    def put(self, key, value):
        """Returns the revision of the write."""
        return int(self.call("kv/put", pair(key, value))["header"]["revision"])

    def pairs(self, **more):
        """Returns the value and the revision of each key."""
        found = self.call("kv/range", {**EVERYTHING, **more}).get("kvs", [])
        return {decode(kv["key"]): [decode(kv.get("value", "")), int(kv["mod_revision"])] for kv in found}

    def leases(self):
        """Returns the number of leases, with those that no call lists."""
        with HTTP.open(f"http://{self.admin}/metrics", timeout=20) as response:
            return float(re.search(r"(?m)^setstone_leases (\S+)", response.read().decode())[1])

    def command(self, *words):
        login = ["--user", f"root:{self.password}"] if self.password else []
        return [self.binary, *words, "--endpoints", self.endpoint, *login]

    def run(self, *words):
        """Runs a command of the binary at this member, and returns its output."""
        done = subprocess.run(self.command(*words), capture_output=True, text=True, timeout=DEADLINE_SECONDS, check=False)
        if done.returncode != 0:
            raise Failure(f"{' '.join(map(str, words))}: {done.stderr.strip()}")
        return done.stdout


class Site:
    """The members and commands in one folder. Leaving its `with` block kills them."""

    def __init__(self, binary, folder):
        self.binary, self.folder, self.members, self.commands = binary, Path(folder), [], []

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for member in self.members:
            member.kill()
        for command in self.commands:
            command.kill()
            command.wait()

    def cluster(self, *names, flags=()):
        """Returns a member for each volume, with addresses of its own. Starts none."""
        network = f"127.{random.randrange(200, 250)}.{random.randrange(256)}"
        first = random.randrange(1, 250)
        hosts = [f"{network}.{first + ordinal}" for ordinal in range(len(names))]
        peers = ",".join(f"{host}:12380" for host in hosts)
        members = [
            Member(self.binary, self.folder / name, host, ["--ordinal", str(ordinal), "--peers", peers, *flags])
            for ordinal, (name, host) in enumerate(zip(names, hosts, strict=True))
        ]
        self.members += members
        return members

    def alone(self, name, *flags):
        """Starts a member without peers, and waits until it serves."""
        [member] = self.cluster(name, flags=flags)
        start([member])
        return member

    def background(self, command):
        """Starts a command. Returns its process, and the file with its output."""
        log = self.folder / f"command-{len(self.commands)}.log"
        with log.open("w") as output:
            self.commands.append(subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output))
        return self.commands[-1], log


def start(members, *flags):
    for member in members:
        member.start(*flags)
    for member in members:
        member.serves()


def releases():
    """Returns the commits of the releases, oldest first."""
    lines = (FIXTURES / "list.txt").read_text().splitlines()
    return [line.split()[0] for line in lines if line and not line.startswith("#")]
