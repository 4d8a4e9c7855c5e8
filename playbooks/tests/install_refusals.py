"""What `join` refuses on a host that has not joined yet. No refusal may change the host."""

import base64
import json
import shlex

from hosts import expect
from install_shell import as_root, eventually, expect_in, refused, run
from install_state import unchanged

# It has the folder, and so all bundles.
HOST = "codis01"
ADDRESSES = "10.0.10.20 10.0.10.21 10.0.10.22"
BUNDLE = "shop/10.0.10.20.tar"
JOIN = f"sudo codis-admin join {BUNDLE} --new"


def harmless(host: str, command: str, reason: str) -> None:
    with unchanged(host):
        refused(host, command, reason)


def debian_etcd(call: str, **fields: str) -> str:
    """Calls the etcd that Debian has started."""
    body = json.dumps({name: base64.b64encode(text.encode()).decode() for name, text in fields.items()})
    url = f"http://127.0.0.1:2379/v3/kv/{call}"
    script = f"import urllib.request; print(urllib.request.urlopen({url!r}, {body.encode()!r}, 10).read().decode())"
    return run(HOST, f"python3 -c {shlex.quote(script)}")


def wrong_commands() -> None:
    """join refuses another host's bundle, a truncated one, too little memory, no --new and no root"""
    harmless(HOST, "sudo codis-admin join shop/10.0.10.21.tar --new", "use 10.0.10.20.tar here")
    harmless(HOST, f"sudo codis-admin join {BUNDLE}", "add --new")
    harmless(HOST, f"codis-admin join {BUNDLE} --new", "run `join` as root")
    run(HOST, f"cp -p {BUNDLE} half.tar; truncate -s $(($(stat -c %s half.tar) / 2)) half.tar")
    harmless(HOST, "sudo codis-admin join half.tar --new", "is no usable bundle")
    run(HOST, f"mkdir large; codis-admin init large/shop {ADDRESSES} --data 900gb")
    harmless(HOST, f"sudo codis-admin join large/{BUNDLE} --new", "of memory, and needs")
    run(HOST, "rm -r half.tar large")


def used_redis() -> None:
    """join leaves Debian's Redis alone if it has a key"""
    expect("the write", "OK\n", run(HOST, "redis-cli set mine kept"))
    harmless(HOST, JOIN, "port 6379 of codis-server@6379.service is in use")
    expect("the key", "kept\n", run(HOST, "redis-cli get mine"))
    run(HOST, "redis-cli flushall; sudo systemctl restart redis-server")
    eventually("Debian's Redis is empty", lambda: expect("its keys", "0\n", run(HOST, "redis-cli dbsize")))


def reset_etcd() -> None:
    run(HOST, as_root("systemctl stop etcd; rm -r /var/lib/etcd/default; systemctl start etcd"))
    eventually("Debian's etcd answers", lambda: debian_etcd("range", key="mine"))


def used_etcd() -> None:
    """join leaves Debian's etcd alone if it has a key of either API, is stopped, or has Red Hat's settings"""
    in_use = "the etcd of this host has settings or keys"
    eventually("Debian's etcd takes a key", lambda: debian_etcd("put", key="mine", value="kept"))
    harmless(HOST, JOIN, in_use)
    expect_in(base64.b64encode(b"kept").decode(), debian_etcd("range", key="mine"))
    run(HOST, "sudo systemctl stop etcd")
    harmless(HOST, JOIN, "is stopped, and may have keys in /var/lib/etcd/default")

    run(HOST, "sudo systemctl set-environment ETCD_ENABLE_V2=true")
    reset_etcd()
    request = "Request('http://127.0.0.1:2379/v2/keys/codis3/demo/topom', b'value=kept', method='PUT')"
    run(HOST, f"python3 -c {shlex.quote(f'from urllib.request import *; urlopen({request})')}")
    run(HOST, "sudo systemctl unset-environment ETCD_ENABLE_V2")
    for _ in range(2):
        harmless(HOST, JOIN, in_use)
        run(HOST, "sudo systemctl restart etcd")

    reset_etcd()
    run(HOST, as_root("mkdir /etc/etcd; echo ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:2379 >/etc/etcd/etcd.conf"))
    harmless(HOST, JOIN, in_use)
    # A restart is no use.
    run(HOST, "sudo rm -r /etc/etcd; sudo systemctl restart etcd")


def used_port(address: str, port: int, unit: str) -> None:
    script = f"import signal, socket; listener = socket.create_server(({address!r}, {port})); signal.pause()"
    run(HOST, f"sudo systemd-run --unit=listener-{port} python3 -c {shlex.quote(script)}")
    eventually("the port is in use", lambda: expect_in(f"{address}:{port}", run(HOST, "ss -ltn")))
    harmless(HOST, JOIN, f"port {port} of {unit} is in use")
    run(HOST, f"sudo systemctl stop listener-{port}")


def used_host() -> None:
    """join refuses a used port, another cluster's data, and an edited proxy.toml"""
    used_port("0.0.0.0", 26379, "codis-sentinel.service")
    # Debian's unused Redis and etcd have these ports on loopback.
    used_port("10.0.10.20", 6379, "codis-server@6379.service")
    used_port("10.0.10.20", 2380, "etcd.service")

    data = "/var/lib/codis/server-6379"
    run(HOST, as_root(f"mkdir {data}; echo kept >{data}/dump.rdb"))
    harmless(HOST, JOIN, f"has not written: {data}")
    expect("the data", "kept\n", run(HOST, f"sudo cat {data}/dump.rdb"))
    run(HOST, f"sudo rm -r {data}")

    file = "/etc/codis/proxy.toml"
    run(HOST, as_root(f"cp -a {file} packaged.toml; echo '# An edit.' >>{file}"))
    harmless(HOST, JOIN, f"has not written: {file}")
    run(HOST, f"sudo mv packaged.toml {file}")


def dry_run() -> None:
    """join --dry-run prints the changes, and makes none"""
    with unchanged(HOST):
        printed = run(HOST, f"{JOIN} --dry-run")
    for text in [
        "stop redis-server.service",
        "stop etcd.service",
        "write /etc/codis/proxy.toml",
        "create a member of a new etcd",
        "start codis-server@6379.service",
        "this is a dry run",
    ]:
        expect_in(text, printed)
