"""Steps that replace the pods of the chart: updates, rollbacks and drains."""

from collections import Counter

from chart import RELEASE, Chart, documented
from common import CONTAINERS, Failure, expect, expect_in, hold, wait_for
from node import ZONES
from pods import Pod
from story import Story

# Drops the packets of other pods. The kubelet still gets through.
CUT_OFF = """table ip cut {
    chain input { type filter hook input priority 0; ip saddr 10.244.0.2-10.244.0.254 drop; }
}"""


def _members(story: Story[Chart]) -> list[Pod]:
    return [pod for pod in story.pods.all() if pod.set]


def _new_tag(story: Story[Chart]) -> dict[str, str]:
    """Both tags have the same files. All sets change at once."""
    return {"image.tag": "" if story.stack.values.get("image.tag") else "next"}


def _expect_replaced(pods: list[Pod]) -> None:
    expect("pods that were not replaced", [pod.name for pod in pods if not pod.is_gone], [])


def update(story: Story[Chart]) -> None:
    """Also sets text that YAML reads as booleans and numbers."""
    file = story.cluster.host.folder / "words.yaml"
    words = "{sentinel_unreachable_after: off, ha_replace_after: no}"
    file.write_text(f"dashboard: {{settings: {words}}}\npodAnnotations: {{renewed: 20260101}}")
    before = _members(story)
    story.stack.upgrade(_new_tag(story) | {"words": file})
    _expect_replaced(before)
    if '"sentinel_unreachable_after": "off"' not in story.admin("config"):
        raise Failure("the dashboard lacks the setting of the values file")


def update_from_release(story: Story[Chart]) -> None:
    before = _members(story)
    story.stack.folder = CONTAINERS / "chart"
    story.stack.expect_refusal({"clusterDomain": "other"}, "clusterDomain cannot change")
    story.stack.create_secret("other", dict.fromkeys(("product", "sentinel", "admin"), "x"))
    story.stack.expect_refusal({"existingSecret": "other"}, "password product cannot change")
    story.stack.upgrade({"image.tag": "next"})
    _expect_replaced(before)


def upgrade_while_stopped(story: Story[Chart]) -> None:
    """The way for a cluster that is too old for a rolling upgrade."""
    before = _members(story)
    with story.fault():
        story.stack.stop()
        story.cluster.wait_until_gone(before)
        story.stack.upgrade(_new_tag(story))
        story.wait_until_whole()


def update_while_unready(story: Story[Chart]) -> None:
    """Pod 0 of each set with a volume is cut off, and a replica is not ready then."""
    for group in story.status()["groups"]:
        if f"-{group['id']}-0." in group["servers"][0]["addr"]:
            story.admin("group", "promote", str(group["id"]), group["servers"][1]["addr"])
    story.wait_until_whole()
    before = _members(story)
    names = ("etcd", "sentinel", "server")
    cut = [it for it in before if it.name.endswith("-0") and it.name.split("-")[1] in names]
    with story.fault():
        for pod in cut:
            pod.filter_packets(CUT_OFF)
        needed = [pod for pod in cut if "sentinel" not in pod.name]
        wait_for(lambda: next((f"{pod.name} is ready" for pod in needed if pod.is_ready), None))
    story.stack.upgrade(_new_tag(story))
    _expect_replaced(before)


def roll_back_an_update(story: Story[Chart]) -> None:
    """The rollback comes when a new server of each group is not ready yet."""
    before = _members(story)
    story.stack.upgrade(_new_tag(story), waits=False)

    def untouched() -> str | None:
        sets = {it.set for it in before if "server" in it.name}
        return next(iter(sets - {it.set for it in before if it.is_gone}), None)

    wait_for(untouched)
    story.stack.roll_back()
    expect("images", {it.image for it in _members(story)}, {before[0].image})


def broken_revisions(story: Story[Chart]) -> None:
    """In the image `broken` only the job works, and `missing` does not exist."""
    sets = {it.set or "" for it in _members(story)}
    servers = {name for name in sets if "server" in name}
    # The first wait is longer than the job's, after which a pod counts as stuck.
    _break(story, {"image.tag": "broken"}, sets - servers, 70)
    _break(story, {"server.settings": "no-such-setting 1"}, servers, 15)
    # The tag `next` is no version, so Helm first runs the hook, which needs the new image.
    if story.stack.values.get("image.tag") == "next" and not story.stack.is_rendered:
        _fail_in_hook(story, {"image.tag": "missing"})
    else:
        _break(story, {"image.tag": "missing"}, set(), 10)


def _fail_in_hook(story: Story[Chart], changes: dict[str, str]) -> None:
    """The changes must stop no pod, and the next upgrade must work."""
    before = _members(story)
    code, output = story.stack.attempt(changes, "--timeout=20s")
    expect("the exit code", code, 1)
    expect_in(output, "pre-upgrade hooks failed")
    story.stack.upgrade({})
    expect(f"pods that {changes} has stopped", [it.name for it in before if it.is_stopping], [])


def _break(story: Story[Chart], changes: dict[str, str], sets: set[str], seconds: int) -> None:
    """The changes must stop one pod of each of these sets, and no other."""
    before, wanted = _members(story), Counter(sets)

    def stopped() -> Counter[str]:
        return Counter(it.set or "" for it in before if it.is_stopping)

    story.stack.upgrade(changes, waits=False)
    wait_for(lambda: f"stopped: {stopped()}" if wanted - stopped() else None)
    hold(seconds)
    expect(f"pods that {changes} has stopped", stopped(), wanted)
    story.stack.roll_back()
    expect("images", {it.image for it in _members(story)}, {before[0].image})
    story.wait_until_whole()


def lose_master_while_broken(story: Story[Chart]) -> None:
    """Both servers of group 1 then run with a setting that keeps the others from connecting."""
    names = [it["addr"].partition(".")[0] for it in story.status()["groups"][0]["servers"]]
    master, replica = (next(it for it in _members(story) if it.name == name) for name in names)
    story.stack.upgrade({"server.settings": "bind 127.0.0.1"}, waits=False)
    story.cluster.wait_until_gone([replica])
    with story.fault():
        story.cluster.kubectl("delete", "pod", master.name)
        story.stack.roll_back()
        story.wait_until_whole()


def lose_master_of_small_replica(story: Story[Chart]) -> None:
    """The updated replica of group 1 cannot take over. After a rollback, the job has advice."""
    names = [it["addr"].partition(".")[0] for it in story.status()["groups"][0]["servers"]]
    file = story.cluster.host.folder / "small.yaml"
    file.write_text('server: {settings: "maxmemory 1mb\\nmaxmemory-policy allkeys-lru"}')

    def until_logged(words: str) -> None:
        logs = ["logs", "-l", "app.kubernetes.io/component=apply", "--tail=-1", "--ignore-errors"]

        def missing() -> str | None:
            try:
                return None if words in story.cluster.kubectl(*logs) else f"no job logs {words}"
            except Failure as failure:
                return str(failure)

        wait_for(missing, period=2)

    story.stack.upgrade({"small": file}, waits=False)
    until_logged(f"{names[0]} must not stop yet")
    with story.fault():
        story.cluster.kubectl("delete", "pod", names[0])
        story.stack.roll_back(waits=False)
        until_logged(f"run: kubectl delete pod {names[1]}")
        story.cluster.kubectl("delete", "pod", names[1])
        until_logged("the pods and the product match the revision")
        story.wait_until_whole()


def drain(story: Story[Chart]) -> None:
    """The next drain starts at once, so only the disruption budgets set the pace."""
    before = story.pods.all()
    for node in ZONES:
        story.cluster.kubectl("drain", node, "--delete-emptydir-data", "--timeout=10m")
        story.cluster.kubectl("uncordon", node)
    story.cluster.wait_until_gone(before)


def zones(story: Story[Chart]) -> None:
    story.stack.upgrade({})
    status = story.status()
    known = {it["host"].partition(".")[0]: it["zone"] for it in status["hosts"]}
    actual = {pod.name: ZONES[pod.state["spec"]["nodeName"]] for pod in _members(story)}
    expect("zones in the status", known, actual)
    for group in range(1, story.groups + 1):
        own = [zone for pod, zone in actual.items() if pod.startswith(f"{RELEASE}-server-{group}-")]
        expect(f"zones of group {group}", len(set(own)), len(own))


def atomic(story: Story[Chart]) -> None:
    """Helm notices a broken revision, and returns only when its rollback is complete."""
    before = _members(story)
    broken = {"server.settings": "no-such-setting 1"}
    code, output = story.stack.attempt(broken, "--atomic", "--timeout=90s")
    expect("the exit code", code, 1)
    expect_in(output, "has been rolled back")
    expect("after the rollback", story.stack.unsettled(), None)
    expect("replaced pods", sum(it.is_gone for it in before), story.groups)


def autoscale_and_restart(story: Story[Chart]) -> None:
    """Four proxies run, and the values have two. A job by hand then restarts them in turn."""
    chart, kubectl, proxies = story.stack, story.cluster.kubectl, f"{RELEASE}-proxy"
    kubectl("autoscale", "statefulset", proxies, "--min=4", "--max=4")
    wait_for(lambda: None if len(chart.proxies()) == 4 else "the autoscaler has not acted")
    before = [it.pod for it in chart.proxies()]
    chart.upgrade({"tls.enabled": "true"})
    expect("stopped proxies", [it.name for it in before if not it.is_ready], [])
    expect("proxies", len(story.status()["proxies"]), 4)
    story.cluster.shell(documented("rollout restart"))
    story.cluster.shell(documented("--from=cronjob/codis-apply"))
    expect_in(chart.finish("codis-restart")[1], '"tls.enabled" is unknown', "match the revision")
    _expect_replaced(before)
    kubectl("delete", "job/codis-restart", f"hpa/{proxies}")
    # Helm 4 changes no field that another program has set.
    kubectl("scale", "statefulset", proxies, "--replicas=2")
    del chart.values["tls.enabled"]
    chart.upgrade({})
    expect("proxies", len(story.status()["proxies"]), 2)


def uninstall_and_drain(story: Story[Chart]) -> None:
    """The nodes of all servers drain. A new installation then has all data."""
    servers = [it for it in _members(story) if "server" in it.name]
    others = [it for it in story.pods.all() if it not in servers]
    with story.fault():
        expect("the exit code", story.stack.helm("uninstall", RELEASE)[0], 0)
        story.cluster.wait_until_gone(others)
        for node in sorted({it.state["spec"]["nodeName"] for it in servers}):
            story.cluster.kubectl("drain", node, "--delete-emptydir-data", "--timeout=3m")
            story.cluster.kubectl("uncordon", node)
        story.cluster.wait_until_gone(servers)
        story.stack.upgrade({})
        story.wait_until_whole()


def rename(story: Story[Chart]) -> None:
    """The templates cannot see the running release, so the hook refuses."""
    # This is the state in which volumes grow.
    story.cluster.kubectl("delete", "statefulset", f"{RELEASE}-server-1", "--cascade=orphan")
    has_succeeded, log = story.stack.run_hook(story.stack.render({"nameOverride": "new"}))
    expect("the hook has succeeded", has_succeeded, False)
    expect_in(log, "cannot be renamed")
    story.stack.upgrade({})
    story.cluster.kubectl("rollout", "status", f"deployment/{RELEASE}-toolbox", "--timeout=1m")
