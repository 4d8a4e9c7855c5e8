"""Steps that change the numbers of groups, servers and sentinels of the chart, and its volumes."""

import json

from chart import RELEASE, Chart
from common import Json, expect, hold, wait_for
from rendering import follow_advice_to_grow
from story import Story

MORE = {"server.replicas": "3", "sentinel.replicas": "5", "proxy.replicas": "3"}


def _owners(story: Story[Chart]) -> Json:
    return story.status()["slots"]


def _expect_kept_by_rollback(story: Story[Chart]) -> None:
    story.wait_until_whole()
    pods, owners = story.pods.all(), _owners(story)
    story.stack.roll_back()
    hold(3)
    expect("stopped pods", [pod.name for pod in pods if pod.is_stopping], [])
    expect("slots", _owners(story), owners)
    story.cluster.get("pdb", f"{RELEASE}-server-3")


def _shrink(story: Story[Chart]) -> None:
    pods = [pod for pod in story.pods.all() if pod.set == f"{RELEASE}-server-3"]
    story.stack.upgrade({"groups": "2", "allowShrink": "true"})
    story.cluster.wait_until_gone(pods)
    story.groups = 2
    story.check("a shrink")
    selector = "app.kubernetes.io/component=server-3"
    story.cluster.kubectl("wait", "--for=delete", "pvc", "-l", selector)
    expect("objects", story.cluster.kubectl("get", "sts,pdb,pvc", "-o=name", "-l", selector), "")


def groups(story: Story[Chart]) -> None:
    chart = story.stack
    chart.expect_refusal({"groups": "1"}, "allowShrink=true")
    has_tls = "tls.existingSecret" in chart.values
    chart.expect_refusal({"tls.existingSecret": "" if has_tls else "tls"}, "TLS cannot")
    chart.add_group()
    story.groups = 3
    _expect_kept_by_rollback(story)
    chart.expect_refusal({}, "allowShrink=true")
    _shrink(story)
    # Without Helm, a rollback to values with allowShrink is a shrink.
    if not chart.is_rendered:
        chart.add_group()
        _expect_kept_by_rollback(story)
        chart.add_group()
        _shrink(story)
        # The second rollback returns to that shrink.
        chart.roll_back()
        _expect_kept_by_rollback(story)
        _shrink(story)
    chart.upgrade({"allowShrink": "false"})


def _expect_members(story: Story[Chart], servers: int, sentinels: int, proxies: int) -> None:
    story.wait_until_whole()
    status = story.status()
    expect("servers", {len(group["servers"]) for group in status["groups"]}, {servers})
    expect("sentinels", len(status["sentinels"]), sentinels)
    expect("proxies", len(status["proxies"]), proxies)


def _grow(story: Story[Chart]) -> None:
    """Afterwards the new server of group 1 is its master."""
    story.stack.upgrade(MORE)
    _expect_members(story, 3, 5, 3)
    servers = [it["addr"] for it in story.status()["groups"][0]["servers"]]
    if "-1-2." not in servers[0]:
        story.admin("group", "promote", "1", max(servers))
    story.wait_until_whole()


def replicas(story: Story[Chart]) -> None:
    """The old volumes return after the addresses of all servers have changed."""
    _grow(story)
    story.stack.roll_back()
    _expect_members(story, 2, 3, 2)
    story.check("a rollback to fewer replicas")
    _grow(story)
    story.check("old volumes")
    fewer = {"server.replicas": "2", "sentinel.replicas": "3", "proxy.replicas": "2"}
    story.stack.expect_refusal(fewer, "allowShrink=true")
    story.stack.upgrade(fewer | {"allowShrink": "true"})
    _expect_members(story, 2, 3, 2)
    story.stack.upgrade({"allowShrink": "false"})


def roll_back_a_growth(story: Story[Chart]) -> None:
    """The job has added the new servers, and is still replacing the old pods."""

    def incomplete() -> str | None:
        # The new quorum replaces the dashboards too, and a command ends with its pod.
        code, output = story.try_admin("group", "list", "--output=json")
        if code:
            return f"codis-admin group list: {output}"
        counts = {len(group["servers"]) for group in json.loads(output)}
        return None if counts == {3} else f"the groups have {counts} servers"

    story.stack.upgrade(MORE, waits=False)
    wait_for(incomplete, period=1)
    story.stack.roll_back()
    _expect_members(story, 2, 3, 2)


def volumes(story: Story[Chart]) -> None:
    before = story.pods.all()
    follow_advice_to_grow(story.stack, {"server.storage": "9Gi"})
    story.stack.upgrade({"server.storage": "9Gi"})
    expect("stopped pods", [pod.name for pod in before if pod.is_stopping], [])
