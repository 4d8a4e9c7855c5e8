"""Steps about what the chart depends on: volumes, sidecars and S3."""

import json
import urllib.request

from chart import RELEASE, Chart
from common import Failure, expect, wait_for
from host import GATEWAY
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
        url = f"http://{GATEWAY}:8888/buckets/codis/marker"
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
    target, kubectl = "s3://codis/chart", story.cluster.kubectl
    values = {"backup.target": target, "backup.existingSecret": "s3", "backup.follow": "true"}
    story.stack.upgrade(values)
    kubectl("create", "job", "now", f"--from=cronjob/{RELEASE}-backup")
    kubectl("wait", "--for=condition=complete", "--timeout=3m", "job/now")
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
