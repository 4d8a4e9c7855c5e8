"""Steps about what the chart depends on: volumes, sidecars, secrets, monitoring and S3."""

import base64
import json
import re
import socket
import ssl
import time
import urllib.request
from dataclasses import replace

from chart import RELEASE, Chart, documented
from clients import Connection, Refused
from common import Failure, Json, expect, expect_in, hold, wait_for
from host import GATEWAY
from node import ZONES
from story import Story

# What a server sees behind an Istio sidecar.
FROM_LOOPBACK = """table ip sidecar {
    chain input { type nat hook input priority 100; iif eth0 tcp dport 6379 snat to 127.0.0.6; }
}"""


def lose_etcd_volume(story: Story[Chart]) -> None:
    """Each member in turn, so that no original one remains."""
    for pod in [it for it in story.pods.all() if it.set == f"{RELEASE}-etcd"]:
        story.cluster.kubectl("delete", "pvc", f"data-{pod.name}", "--wait=false")
        story.stack.replace([pod])
        story.wait_until_whole()


def lose_node(story: Story[Chart]) -> None:
    """The node of a master is permanently lost, with its volumes."""
    master = story.status()["groups"][0]["servers"][0]["addr"].partition(".")[0]
    nodes = {pod.name: pod.state["spec"]["nodeName"] for pod in story.pods.all()}
    lost = [pod for pod in story.pods.all() if nodes[pod.name] == nodes[master]]
    with story.fault():
        story.cluster.host.power_off(nodes[master])
        # No other node could mount a local volume.
        story.cluster.kubectl("cordon", *ZONES)
        story.cluster.shell(documented("delete node").replace("NODE", nodes[master]))
        story.cluster.wait_until_gone(lost)
        for name in [it.name for it in lost if re.search("server|sentinel|etcd", it.name)]:
            wait_for(lambda: None if story.pods.named(name) else f"{name} does not exist")
            story.cluster.shell(documented("pvc/data-POD").replace("POD", name))
        story.cluster.kubectl("uncordon", *ZONES.keys() - {nodes[master]})
        story.wait_until_whole()


def sidecar(story: Story[Chart]) -> None:
    """The replica of group 1 joins again while its master sees it at a loopback address."""
    names = [it["addr"].partition(".")[0] for it in story.status()["groups"][0]["servers"]]
    master, replica = (story.pods.named(name) for name in names[:2])
    if not master or not replica:
        raise Failure(f"{names} lack a pod")
    master.filter_packets(FROM_LOOPBACK)
    story.stack.replace([replica])
    story.wait_until_whole()
    clients = story.cluster.kubectl("exec", master.name, "-c", "main", "--", "cat", "/proc/net/tcp")
    if " 0600007F:" not in clients:
        raise Failure(f"{master.name} has no connection from 127.0.0.6")


def _start_s3(story: Story[Chart]) -> None:
    host = story.cluster.host
    login = {"accessKey": "key", "secretKey": "secret-of-s3"}
    user = {"name": "test", "actions": ["Admin", "Read", "Write", "List"], "credentials": [login]}
    (host.folder / "s3").mkdir()
    (host.folder / "s3.json").write_text(json.dumps({"identities": [user]}))
    host.start(
        "s3", host.tools / "seaweedfs=4/bin/weed", "server", "-dir=s3", f"-ip={GATEWAY}", "-filer",
        "-s3", "-s3.config=s3.json", "-s3.port.iceberg=0", "-master.telemetry=false",
        "-master.volumeSizeLimitMB=64", "-volume.max=40", "-master.electionTimeout=1s",
        "-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock",
    )

    def no_bucket() -> str | None:
        url = f"http://{GATEWAY}:8888/buckets/backups/marker"
        try:
            urllib.request.urlopen(urllib.request.Request(url, b"x", method="PUT"), timeout=20)
        except OSError as error:
            return f"S3: {error}"
        return None

    wait_for(no_bucket, period=1)
    variables = {
        "AWS_ENDPOINT": f"http://{GATEWAY}:8333",
        "AWS_ACCESS_KEY_ID": login["accessKey"],
        "AWS_SECRET_ACCESS_KEY": login["secretKey"],
    }
    story.stack.create_secret("s3", variables)


def backup(story: Story[Chart]) -> None:
    _start_s3(story)
    target, kubectl = "s3://backups/codis", story.cluster.kubectl
    values = {"backup.target": target, "backup.existingSecret": "s3", "backup.follow": "true"}
    story.stack.upgrade(values | {"backup.serviceAccount.create": "true"})
    client, keys = Connection(story.stack.proxies()[0]), [f"user:{it}" for it in range(50)]
    for key in keys:
        client.call("SET", key, key)
    story.cluster.shell(documented("--from=cronjob/codis-backup"))
    kubectl("wait", "--for=condition=complete", "--timeout=3m", "job/codis-backup-now")
    before = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + 1))
    hold(2)
    expect("deleted keys", client.call("DEL", *keys), "50")
    # The follower saves each write within this time.
    hold(10)
    story.cluster.shell(documented("backup restore").replace("14:04:55+01:00", before))
    expect("restored values", [client.call("GET", key) for key in keys], keys)
    follower = f"deployment/{RELEASE}-follower"
    kubectl("exec", follower, "--", "codis-admin", "backup", "verify", target)
    restarts = [
        pod.state["status"]["containerStatuses"][0]["restartCount"]
        for pod in story.pods.all()
        if "follower" in pod.name
    ]
    expect("restarts of the follower", restarts, [0])
    pods = [pod for pod in story.pods.all() if "follower" in pod.name]
    story.stack.upgrade({"backup.target": ""})
    story.cluster.wait_until_gone(pods)
    story.admin("backup", "forget", target)


def users(story: Story[Chart]) -> None:
    story.stack.create_secret("users", {"users.acl": "user shop on >secret ~shop:* +@all\n"})
    story.stack.upgrade({"acl.existingSecret": "users"})
    for proxy in story.stack.proxies():
        client = Connection(replace(proxy, password=""))
        client.call("AUTH", "shop", "secret")
        client.call("SET", "shop:1", "1")
        try:
            reply = str(client.call("GET", "other"))
        except Refused as refusal:
            reply = str(refusal)
        expect_in(reply, "NOPERM")


def memory(story: Story[Chart]) -> None:
    """The buffer for replicas is at most a quarter of the request of 2 GiB."""
    has_tls, folder = "tls.existingSecret" in story.stack.values, "/etc/codis-tls"
    tls = f"--tls --cacert {folder}/ca.crt --cert {folder}/tls.crt --key {folder}/tls.key"
    login = f"REDISCLI_AUTH=$(</etc/codis-passwords/product) redis-cli {tls * has_tls}"
    for pod in [it for it in story.pods.all() if "server" in it.name]:
        command = f"{login} config get client-output-buffer-limit"
        words = story.cluster.kubectl("exec", pod.name, "--", "bash", "-c", command).split()
        limit = int(words[words.index("slave") + 1]) >> 20
        expect(f"{limit} MiB at {pod.name} fit", 256 < limit <= 512, True)


def metrics(story: Story[Chart]) -> None:
    """Scrapes the targets of the ServiceMonitor with its settings."""
    story.stack.upgrade({"metrics.serviceMonitor.enabled": "true"})
    get = story.cluster.get
    spec = get("servicemonitor", RELEASE)["spec"]
    [how], labels = spec["endpoints"], spec["selector"]["matchLabels"]

    def secret(source: Json) -> bytes:
        return base64.b64decode(get("secret", source["name"])["data"][source["key"]])

    login = b":".join(secret(how["basicAuth"][it]) for it in ("username", "password"))
    request = b"GET /metrics HTTP/1.0\r\nAuthorization: Basic %s\r\n\r\n" % base64.b64encode(login)
    slices = get("endpointslices", "-l", ",".join(map("=".join, labels.items())))["items"]
    targets = [
        (endpoint["targetRef"]["name"].split("-")[1], endpoint["addresses"][0], port["port"])
        for part in slices
        for port in part["ports"] or []
        for endpoint in part["endpoints"]
        if port["name"] == how["port"]
    ]
    kept = [it for it in targets if re.fullmatch(how["relabelings"][0]["regex"], it[0])]
    expect("targets", len(kept), 8)
    for component, address, port in kept:
        link = socket.create_connection((address, port), timeout=10)
        if tls := how.get("tlsConfig"):
            context = ssl.create_default_context(cadata=secret(tls["ca"]["secret"]).decode())
            link = context.wrap_socket(link, server_hostname=tls["serverName"])
        with link:
            link.sendall(request)
            expect_in(link.makefile().read(), " 200 OK", f"\ncodis_{component}_")
