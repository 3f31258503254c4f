"""The content of each release's `volume`, `backup` and `folder`."""

import hashlib
import json

from members import EVERYTHING, decode, encode, pair


def fill(member):
    post = member.call
    post("lease/grant", {"TTL": "315360000", "ID": "77"})
    for i in range(600):
        post("kv/put", pair(f"/a/{i % 150:03}", f"value {i} " + "x" * 200))
    for i in range(40):
        post("kv/put", {**pair(f"/leased/{i}", str(i)), "lease": "77"})
    post("kv/put", pair(b"\x00\xff\xfe", bytes(range(256))))
    for i in range(60):
        post("kv/put", pair(f"/large/{i % 3}", f"{i} " + "L" * 400_000))
    exists = {"key": encode("/a/001"), "target": "VERSION", "result": "GREATER", "version": "0"}
    puts = [{"request_put": pair("/txn/1", "one")}, {"request_put": pair("/txn/2", "two")}]
    post("kv/txn", {"compare": [exists], "success": puts})
    post("kv/deleterange", {"key": encode("/a/100"), "range_end": encode("/a/120")})
    post("kv/compaction", {"revision": "400", "physical": True})
    for i in range(300):
        post("kv/put", pair(f"/b/{i:03}", "y" * 300))
    for name in ("reader", "root"):
        post("auth/role/add", {"name": name})
    permission = {"permType": "READ", "key": encode("/a/"), "range_end": encode("/a0")}
    post("auth/role/grant", {"name": "reader", "perm": permission})
    for name, password, role in (("root", "secret", "root"), ("ann", "pw", "reader")):
        post("auth/user/add", {"name": name, "password": password})
        post("auth/user/grant", {"user": name, "role": role})


def summary(member, has_history=True):
    """Returns what `expected.json` has. Without history, `old_value` is empty."""
    post = member.call
    everything = post("kv/range", EVERYTHING)
    digest = hashlib.sha256()
    for kv in everything["kvs"]:
        fields = ("key", "value", "create_revision", "mod_revision", "version", "lease")
        digest.update(json.dumps([kv.get(field) for field in fields]).encode())
    old = ""
    if has_history:
        old = post("kv/range", {"key": encode("/a/001"), "revision": "410"})["kvs"][0]["value"]
    lease = post("lease/timetolive", {"ID": "77", "keys": True})
    users = post("auth/user/list", {})["users"]
    return {
        "revision": everything["header"]["revision"],
        "count": everything["count"],
        "pairs_sha256": digest.hexdigest(),
        "old_value": decode(old)[:12],
        "lease_keys": len(lease["keys"]),
        "granted_ttl": lease["grantedTTL"],
        "users": {user: sorted(post("auth/user/get", {"name": user})["roles"]) for user in users},
        "reader": post("auth/role/get", {"role": "reader"})["perm"],
    }
