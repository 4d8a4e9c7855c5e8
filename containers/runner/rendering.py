"""Checks of the chart that need an API server, but neither a kubelet nor an image."""

import json
import shutil
from collections.abc import Callable

from chart import INSTANCE, RELEASE, Chart, documented
from common import CONTAINERS, Json, expect, expect_in, wait_for
from control_plane import NAMESPACE

EVERYTHING = {
    "allowShrink": "true",
    "backup.target": "s3://codis/chart",
    "backup.follow": "true",
    "metrics.serviceMonitor.enabled": "true",
}


def _file(chart: Chart, values: Json) -> Json:
    file = chart.cluster.host.folder / "values.json"
    file.write_text(json.dumps(values))
    return {"file": file}


def _pods(objects: list[Json]) -> dict[str, Json]:
    """Returns the templates of all pods, by the names of their objects."""
    kinds = ("StatefulSet", "Deployment", "Job", "CronJob")
    specs = {it["metadata"]["name"]: it["spec"] for it in objects if it["kind"] in kinds}
    return {
        name: spec.get("jobTemplate", {"spec": spec})["spec"]["template"]
        for name, spec in specs.items()
    }


def _settings(pod: Json) -> list[str]:
    return pod["metadata"]["annotations"]["codis-ha/settings"].splitlines()


def _variables(pod: Json) -> Json:
    return {it["name"]: it.get("value", "") for it in pod["spec"]["containers"][0]["env"]}


def _warnings(chart: Chart, values: Json) -> str:
    return _variables(_pods(chart.render(values))[f"{RELEASE}-apply"])["CHART_WARNINGS"]


def _succeeded(outcome: tuple[int, str]) -> str:
    expect(f"the exit code after {outcome[1][-1000:]}", outcome[0], 0)
    return outcome[1]


def _missing_pods(chart: Chart) -> str | None:
    sets = chart.cluster.get("statefulset", f"-l{INSTANCE}={RELEASE}")["items"]
    owners = [pod.set for pod in chart.cluster.pods.all()]
    wanted = {it["metadata"]["name"]: it["spec"]["replicas"] for it in sets}
    return next((f"{it} lacks a pod" for it in wanted if owners.count(it) < wanted[it]), None)


def follow_advice_to_grow(chart: Chart, changes: Json) -> None:
    code, output = chart.attempt(changes)
    expect("the exit code", code, 1)
    expect_in(output, "an upgrade alone cannot grow")
    chart.cluster.shell("\n".join(it for it in output.splitlines() if it.startswith("  kubectl")))


def unknown_values(chart: Chart) -> None:
    expect("warnings for the defaults", _warnings(chart, {}), "")
    names = "tls.enabled master.persistence.size backup.taget etcd.replicas fe.resources.limit.cpu"
    for name in names.split():
        chart.expect_refusal({name: "1"}, f'"{name}" is unknown')
        expect_in(_warnings(chart, {name: "1"}), name)
    free = "global.a.b enabled podLabels.a nodeSelector.a proxy.settings.a fe.serviceAnnotations.a"
    _succeeded(chart.dry_run(dict.fromkeys(free.split(), "x")))


def texts(chart: Chart) -> None:
    file = chart.cluster.host.folder / "tag.yaml"

    def rendered(*options: str) -> str:
        return chart.helm("template", RELEASE, str(chart.folder), *options)[1]

    # YAML reads 1.10 as 1.1, which is another image.
    file.write_text("image: {tag: 1.10}")
    chart.expect_refusal({"file": file}, "put it in quotes")
    file.write_text('image: {tag: "1.10"}')
    expect("a quoted tag is used", 'codis-ha:1.10"' in rendered(f"--values={file}"), True)
    # `--reuse-values` omits the defaults that the previous chart lacked.
    without_defaults = {"backup.target": "s3://codis/chart", "backup.schedule": "null"}
    chart.expect_refusal(without_defaults, "--reset-then-reuse-values")
    # Applied with the other manifests, the hook of rollbacks would stop a shrink.
    upgrade = chart.dry_run({"allowShrink": "true"})[1]
    for text, has_hook in ((upgrade, True), (rendered("--set=allowShrink=true"), False)):
        found = ["--allow-shrink" in text, "--keep-groups" in text]
        expect("the job and the hook are rendered", found, [True, has_hook])


def settings(chart: Chart) -> None:
    values = {"proxy": {"settings": {"session_auth": "", "ha_cache": "/data/r", "other": None}}}
    lines = _settings(_pods(chart.render(_file(chart, values)))[f"{RELEASE}-proxy"])
    found = [it for it in lines if it.startswith(("session_auth", "ha_cache", "other"))]
    expect("settings", found, ['ha_cache = "/data/r"', 'session_auth = ""'])
    expect("the Sentinel port by default", [it for it in lines if "proxy_sentinel" in it], [])
    objects = chart.render({"proxy.sentinelMasters": "{a,b}", "proxy.serviceType": "LoadBalancer"})
    expect_in("\n".join(_settings(_pods(objects)[f"{RELEASE}-proxy"])), 'proxy_sentinel_masters = "a,b"')
    services = json.dumps([it for it in objects if it["kind"] == "Service"])
    expect("a service has the Sentinel port", "19379" in services, False)
    for name in ("proxy.settings.product_auth", "dashboard.settings.coordinator_addr"):
        chart.expect_refusal({name: "x"}, "itself: remove it")
    chart.expect_refusal({"proxy.settings.a.b": "x"}, "is not a setting")
    expect_in(_warnings(chart, {"server.settings": "RequirePass x"}), "overrides requirepass")


def mistakes(chart: Chart) -> None:
    for name, value, words in (
        ("proxy.settings.proxy_addr", "0.0.0.0:6379", "use port 19000"),
        ("dashboard.settings.tls_redis", "on", "turns TLS on"),
        ("dashboard.settings.sentinel_quorum", "5", "no failover"),
        ("proxy.settings.session_auth", "123456", "must be text"),
        ("server.settings", "maxmemory 4Gi", "like 4gb"),
        ("server.storage", "8", "only 8 bytes"),
        ("tls", "true", "object"),
    ):
        chart.expect_refusal({name: value}, words)
    warnings = _warnings(chart, {"server.settings": "hz 10", "backup.follow": "true"})
    expect_in(warnings, "has no maxmemory")
    expect_in(warnings, "without backup.target")
    pods = _pods(chart.render({"image.pullSecrets": "{own}", "nodeSelector.fast": "true"}))
    spec = pods[f"{RELEASE}-proxy"]["spec"]
    expect("pull secrets", spec["imagePullSecrets"], [{"name": "own"}])
    expect("the selector", spec["nodeSelector"], {"fast": "true"})


def resources(chart: Chart) -> None:
    for size, request, fits in (("2gb", "2Gi", True), ("2GB", "2G", False), ("1g", "0.9Gi", False)):
        values = {"server.settings": f"maxmemory {size}"}
        warnings = _warnings(chart, values | {"server.resources.requests.memory": request})
        expect(f"{size} fit into {request}", not warnings, fits)
    for size, quota in (("1Gi", 1 << 28), ("1T", 1 << 31)):
        etcd = _pods(chart.render({"etcd.storage": size}))[f"{RELEASE}-etcd"]
        expect_in(json.dumps(etcd), f'--quota-backend-bytes={quota}"')


def usual_values(chart: Chart) -> None:
    text = "a: 'b' # {{ c }}\n$(d)"
    values = {
        "commonLabels": {"team": 7},
        "podLabels": {"mesh": True},
        "priorityClassName": "low",
        "userId": "auto",
        "podSecurityContext": {"supplementalGroups": [5]},
        "securityContext": {"readOnlyRootFilesystem": False},
        "server": {"priorityClassName": "high"},
        "proxy": {"serviceAnnotations": {"note": text}},
        "fe": {"serviceAnnotations": {"note": text}},
        "backup": {"serviceAccount": {"create": True, "annotations": {"note": text}}},
    }
    objects = chart.render(EVERYTHING | _file(chart, values))
    manifest = json.dumps({"apiVersion": "v1", "kind": "List", "items": objects})
    strictly = ["--dry-run=server", "--warnings-as-errors"]
    chart.cluster.kubectl("create", *strictly, "-f", "-", stdin=manifest)
    metadata = [it["metadata"] for it in objects]
    expect("labels", {it["labels"]["team"] for it in metadata}, {"7"})
    noted = {it["name"] for it in metadata if it.get("annotations", {}).get("note") == text}
    expect("annotated", noted, {f"{RELEASE}-{it}" for it in ("proxy", "fe", "backup")})
    for name, pod in _pods(objects).items():
        spec, context = pod["spec"], pod["spec"]["securityContext"]
        expect(name, pod["metadata"]["labels"]["mesh"], "true")
        expect(name, spec["priorityClassName"], "high" if "server" in name else "low")
        expect(name, context.keys() & {"runAsUser", "runAsGroup", "fsGroup"}, set())
        expect(name, context["supplementalGroups"], [5])
        for container in spec["containers"] + spec.get("initContainers", []):
            expect(name, container["securityContext"]["readOnlyRootFilesystem"], False)
        has_account = spec.get("serviceAccountName") == f"{RELEASE}-backup"
        expect(name, has_account, name.endswith(("backup", "follower", "toolbox")))
    rules, of_backups = [it["spec"]["groups"] for it in objects if it["kind"] == "PrometheusRule"]
    expect_in(of_backups[0]["rules"][0]["expr"], f'cronjob="{RELEASE}-backup"')
    shipped = (CONTAINERS.parent / "conf/prometheus/codis.rules.yml").read_text()
    expect("alerts", sum(len(it["rules"]) for it in rules), shipped.count("- alert:"))
    chart.expect_refusal(_file(chart, {"podLabels": {INSTANCE: "x"}}), "selects its pods")


def aliases(chart: Chart) -> None:
    parent = chart.cluster.host.folder / "parent"
    shutil.copytree(chart.folder, parent / "charts/codis-ha")
    both = [{"name": "codis-ha", "version": "*", "alias": it} for it in ("cache", "queue")]
    description = {"apiVersion": "v2", "name": "parent", "version": "1.0.0", "dependencies": both}
    (parent / "Chart.yaml").write_text(json.dumps(description))
    install = ["upgrade", "--install", "--no-hooks", "shop", str(parent)]
    expect_in(chart.helm(*install)[1], "set nameOverride")
    for _ in range(2):
        _succeeded(chart.helm(*install, "--set=queue.nameOverride=queue"))
    for name in ("shop", "shop-queue"):
        pod = chart.cluster.get("statefulset", f"{name}-proxy")["spec"]["template"]
        expect("instance", pod["metadata"]["labels"][INSTANCE], name)
        expect_in("\n".join(_settings(pod)), f'product_name = "{name}"')
    for names in ("queue.nameOverride=jobs", "cache.fullnameOverride=shop-queue"):
        expect_in(chart.helm(*install, f"--set={names}")[1], "cannot be renamed")


def older_images(chart: Chart) -> None:
    for tag in ("0.5.0", "v0.1.0", "0.5", "0.5.12-own"):
        file = _file(chart, {"image": {"tag": tag}})
        chart.expect_refusal(file, f"image.tag {tag} is older than 0.6.0")
    for tag in ("0.6.0", "0.6.0-rc1", "0.10.0", "0.50", "1.0", "2027.01.08", "latest"):
        _succeeded(chart.dry_run(_file(chart, {"image": {"tag": tag}})))


def older_cluster(chart: Chart) -> None:
    """The last release is installed, and its pods still have the image of the one before it."""
    kubectl, pods = chart.cluster.kubectl, chart.cluster.pods

    def daemons() -> list[str]:
        sets = [f"{RELEASE}-{it}" for it in ("dashboard", "proxy", "sentinel")]
        return [it.name for it in pods.all() if it.set in sets and it.image.endswith(":0.5.0")]

    def refusal() -> str:
        code, output = chart.attempt({}, "--no-hooks")
        expect("the exit code", code, 1)
        expect_in(output, "to 0.6.0 first", 'stop the cluster: see "An older cluster" in docs/')
        return output

    revisions = chart.helm("history", RELEASE)
    first, *others = daemons()
    expect_in(refusal(), *(f"the pod {it} runs 0.5.0" for it in (first, *others)))
    kubectl("delete", "pod", *others)
    expect_in(refusal(), f"older than 0.6.0: the pod {first} runs 0.5.0. ")
    kubectl("delete", "pod", first)
    # Servers do not count.
    _succeeded(chart.dry_run({}))
    kubectl("annotate", "statefulset", f"{RELEASE}-proxy", "codis-ha/origin-")
    expect_in(refusal(), f"the stateful set {RELEASE}-proxy is of an older chart")
    chart.expect_refusal({"nameOverride": "other"}, "is of an older chart")
    expect("revisions", chart.helm("history", RELEASE), revisions)
    origin = f"codis-ha/origin={RELEASE}/codis-ha"
    kubectl("annotate", "statefulset", f"{RELEASE}-proxy", origin)


def hook(chart: Chart) -> None:
    """An upgrade runs it only for a shrink, or to ask the dashboard for the versions."""

    def runs(changes: Json) -> bool:
        documents = _succeeded(chart.dry_run(changes)).split("\n---\n")
        [job] = [it for it in documents if "- --prepare" in it]
        expect_in(job, "pre-rollback")
        return "helm.sh/hook: pre-upgrade," in job

    wait_for(lambda: _missing_pods(chart))
    expect("the hook for a missing image", runs({"image.tag": "missing"}), False)
    expect("the hook for more proxies", runs({"proxy.replicas": "3"}), False)
    expect("the hook for fewer proxies", runs({"proxy.replicas": "1"}), True)
    images = {
        ":latest": True, ":2027.10.08": True, f"@sha256:{'0' * 64}": True, ":0.6.0-own": False,
    }
    for ending, wanted in images.items():
        chart.cluster.kubectl("set", "image", f"pod/{RELEASE}-proxy-0", f"main=codis-ha{ending}")
        expect(f"the hook beside codis-ha{ending}", runs({}), wanted)
    kinds = [(it["kind"], it["metadata"].get("annotations", {})) for it in chart.render({})]
    events = [notes.get("helm.sh/hook") for kind, notes in kinds if kind == "Job"]
    expect("the hook of `helm template`", "pre-upgrade,pre-rollback" in events, True)


def upgrade_in_place(chart: Chart) -> None:
    """The last release is installed, and has accepted an unknown value."""

    def identities() -> Json:
        kinds = "statefulset,deployment,service,pdb,secret"
        found = chart.cluster.get(kinds, "-l", f"{INSTANCE}={RELEASE}")["items"]
        fixed = ("selector", "volumeClaimTemplates")
        return {
            it["metadata"]["uid"]: [it.get("data"), *map(it.get("spec", {}).get, fixed)]
            for it in found
        }

    before = identities()
    chart.expect_refusal({"fullnameOverride": "other"}, "cannot be renamed")
    for option in ("--reuse-values", "--reset-then-reuse-values"):
        notes = _succeeded(chart.helm("upgrade", RELEASE, str(chart.folder), "--no-hooks", option))
        expect_in(notes, 'WARNING: the value "tls.enabled"')
        after = identities()
        expect("objects", {uid: after.get(uid) for uid in before}, before)
    pod = chart.cluster.get("statefulset", f"{RELEASE}-dashboard")["spec"]["template"]
    expect_in("\n".join(_settings(pod)), f'product_name = "{RELEASE}"')
    chart.expect_refusal({"nameOverride": "other"}, "cannot be renamed")


def rights(chart: Chart) -> None:
    def may(*request: str) -> bool:
        account = f"--as=system:serviceaccount:{NAMESPACE}:{RELEASE}-apply"
        return chart.cluster.api.kubectl("auth", "can-i", account, *request)[0] == 0

    for role in chart.render(EVERYTHING):
        for rule in role.get("rules", []):
            names = rule.get("resourceNames") or ["any object"]
            others = [it for it in names if not it.removeprefix("data-").startswith(f"{RELEASE}-")]
            if set(rule["verbs"]) - {"get", "list"}:
                expect(f"{rule['verbs']} of {rule['resources']}", others, [])
    # A failed upgrade leaves the job of the revision before it.
    jobs = chart.cluster.kubectl("get", "job", f"-l{INSTANCE}={RELEASE}", "-o=name").split()
    code, _ = chart.attempt({"fe.serviceAnnotations.no name": "x"}, "--no-hooks")
    expect("the exit code", code, 1)
    expect("may delete the earlier job", [may("delete", it) for it in jobs], [True])
    for shrinks in (True, False):
        chart.upgrade({"allowShrink": str(shrinks).lower()}, waits=False)
        wanted = {
            "pod/codis-server-2-1": True, "pod/codis-proxy-3": True, "pod/shop-proxy-0": False,
            "pvc/data-codis-server-3-0": shrinks, "pvc/data-codis-server-2-0": False,
            "pvc/data-shop-server-3-0": False, "sts/codis-server-3": shrinks,
            "sts/codis-server-2": False, "job/other": False, "pdb/other": False,
        }
        expect("may delete", {name: may("delete", name) for name in wanted}, wanted)
    expect("may evict", may("create", "pod/shop-proxy-0", "--subresource=eviction"), False)


def storage(chart: Chart) -> None:
    get = chart.cluster.get

    def unbound() -> str | None:
        phases = [it["status"]["phase"] for it in get("pvc", f"-l{INSTANCE}={RELEASE}")["items"]]
        return None if phases == ["Bound"] * 10 else f"the claims are {phases}"

    _succeeded(chart.dry_run({"server.storage": "8192Mi"}))
    chart.expect_refusal({"server.storage": "8G"}, "set server.storage to 8Gi")
    chart.expect_refusal({"storageClass": "fast"}, "storageClass cannot change")
    wait_for(unbound)
    for kind in ("etcd", "sentinel", "server"):
        larger = {f"{kind}.storage": "9Gi"}
        follow_advice_to_grow(chart, larger)
        chart.expect_refusal(larger | {"nameOverride": "other"}, "cannot be renamed")
        if kind == "server":
            chart.expect_refusal(larger | {"groups": "1"}, "with the present numbers first")
        _succeeded(chart.attempt(larger, "--no-hooks"))
        chart.values.update(larger)
    claims = get("pvc", f"-l{INSTANCE}={RELEASE}")["items"]
    expect("sizes", {it["spec"]["resources"]["requests"]["storage"] for it in claims}, {"9Gi"})


def clean_up(chart: Chart) -> None:
    """A parent chart labels its own objects with the same instance."""
    chart.create_secret("parent", {})
    chart.cluster.kubectl("label", "secret/parent", f"{INSTANCE}={RELEASE}")
    _succeeded(chart.helm("uninstall", RELEASE))
    chart.expect_refusal({"nameOverride": "other"}, "cannot be renamed")
    chart.expect_refusal({"tls.existingSecret": "tls"}, "TLS cannot")
    chart.cluster.shell(documented("pvc,secret"))
    left = chart.cluster.kubectl("get", "sts,pdb,pvc,secret", f"-l{INSTANCE}={RELEASE}", "-o=name")
    expect("remaining objects", left.split(), ["secret/parent"])


def check(name: str, chart: Chart, released: str) -> None:
    def install_released(chart: Chart) -> None:
        chart.use_commit(released)
        chart.upgrade({"image.tag": "0.5.0"})
        wait_for(lambda: _missing_pods(chart))
        # Only an upgrade accepts an unknown value.
        chart.upgrade({"image.tag": "", "tls.enabled": "true"})
        chart.folder = CONTAINERS / "chart"

    steps: list[Callable[[Chart], None]] = [
        unknown_values, texts, settings, mistakes, resources, usual_values, aliases, older_images,
        install_released, older_cluster, upgrade_in_place, hook, rights, storage, clean_up,
    ]
    for step in steps:
        step(chart)
        print(f"{name}: {step.__name__}: passed", flush=True)
