"""Compares the recipes for a cluster with conf/recommended.toml. `without_hosts.py` runs these tests.

The tests of codis-admin and codis-drill compare `init` and `make up`.
"""

import json
import math
import os
import re
import subprocess
import tempfile
import tomllib
import unittest
from pathlib import Path
from typing import Any

import yaml
from local import PLAYBOOKS, ROOT, load_module
from rendering import rendered_files

# The keys of the file for `apply`, the tables `dashboard` and `proxy`, and the text `server`.
Recipe = dict[str, Any]

# The value and the reason of each intended difference, by recipe and key.
INTENDED = {
    ("chart", "drain_delay"): ("5s", "no socket unit holds the port, and the service needs time to stop sending clients"),
    ("chart", "proxy_max_clients"): (1000, "the proxy requests only 256Mi, so raise both values together"),
    ("shipped", "proxy_max_clients"): (1000, "as in Codis 3.2, whose units may allow few file descriptors"),
}
# A written value would hide a change of the default. One for appendfsync also keeps the replicas syncing.
DEFAULTS = ("appendfsync", "proxy_write_ack", "ha_read_lease", "proxy_read_ack")
WRITTEN = {("playbooks", "ha_read_lease"): "an existing cluster may have another write mode, and its new proxies need leases too"}
PAGES = {"dashboard": "docs/reference/dashboard.md", "proxy": "docs/reference/proxy-settings.md"}


def read(path: str) -> str:
    return (ROOT / path).read_text()


def default(program: str, key: str) -> Any:
    """Returns the program's built-in value, from its page of the reference."""
    (value,) = re.findall(rf"(?m)^\| `{key}` \| `([^`]+)` \|", read(PAGES[program]))
    return tomllib.loads(f"value = {value}")["value"]


def differences(recipe: Recipe) -> dict[str, Any]:
    """Returns the recipe's value for each key in which it differs."""
    rows = []
    for program, table in tomllib.loads(read("conf/recommended.toml")).items():
        rows += [(key, value, recipe[program].get(key, default(program, key))) for key, value in table.items()]
    # A duration of zero needs no unit.
    return {key: found for key, wanted, found in rows if found != wanted and {found, wanted} != {"0", "0s"}}


def playbooks() -> Recipe:
    module, _ = load_module("codis_product")
    params = {"groups": {}, "sentinels": ["s:1"], "spares": [], "zones": {}, "pin": True, "rebalance": False, "write_ack": None}
    product = tomllib.loads(module["describe_inventory"](params, {"slots": []}))
    return product | {it: tomllib.loads(rendered_files()[it]) for it in PAGES} | {"server": rendered_files()["new server"]}


def compose() -> Recipe:
    file = yaml.safe_load(read("containers/compose.yaml"))
    tables = {it: tomllib.loads(file["configs"][it]["content"]) for it in (*PAGES, "product")}
    # The image has the shipped file, and options would override it.
    return tables.pop("product") | tables | {"server": "\n".join(it.lstrip("-") for it in file["x-server"]["command"])}


def chart() -> Recipe:
    values, template = yaml.safe_load(read("containers/chart/values.yaml")), read("containers/chart/templates/_settings.tpl")
    recommended = tomllib.loads(read("conf/recommended.toml"))
    hidden = [key for key in (*recommended["dashboard"], *recommended["proxy"], *DEFAULTS) if key in template]
    assert not hidden, f"set {hidden} in values.yaml, where this test and the user see them"
    (mode,) = re.findall(r"(?m)^write_ack = .*$", template)
    return tomllib.loads(mode) | {it: values[it]["settings"] for it in (*PAGES, "server")}


def shipped() -> Recipe:
    return {it: tomllib.loads(read(f"conf/{it}.toml")) for it in PAGES} | {"server": read("conf/server.conf")}


class Recipes(unittest.TestCase):
    def test_the_differences_are_exactly_the_intended_ones(self) -> None:
        recipes = (playbooks, compose, chart, shipped)
        found = {(it.__name__, key): value for it in recipes for key, value in differences(it()).items()}
        self.assertEqual(found, {place: value for place, (value, _) in INTENDED.items()})

    def test_the_protections_are_left_to_the_programs(self) -> None:
        found = set()
        for recipe in (playbooks, compose, chart, shipped):
            files = recipe()
            keys = {*files["dashboard"], *files["proxy"], *re.findall(r"(?m)^\S+", files["server"])}
            found |= {(recipe.__name__, key) for key in DEFAULTS if key in keys}
        self.assertEqual(found, set(WRITTEN))

    def test_a_new_cluster_waits_until_its_write_mode_is_in_force(self) -> None:
        self.assertEqual([it()["write_ack"] for it in (playbooks, compose, chart)], ["sync"] * 3)

    def test_a_missing_key_has_the_default_of_the_program(self) -> None:
        found = differences({"dashboard": {}, "proxy": {}})
        self.assertEqual(found["sentinel_down_after"], "30s")
        self.assertNotIn("drain_delay", found)


class Upgrades(unittest.TestCase):
    """The playbooks do not add these keys to the files of an existing host."""

    KEYS = (
        ("proxy", "proxy_max_clients", "proxy_keeps_limit"),
        ("dashboard", "sentinel_failover_timeout", "dashboard_keeps_timeout"),
    )

    def test_an_old_file_lacks_only_that_line(self) -> None:
        files = rendered_files()
        for role, key, _ in self.KEYS:
            self.assertEqual(re.subn(rf"(?m)^{key} = .*\n", "", files[role]), (files[f"old {role}"], 1))

    def test_a_value_of_the_inventory_keeps_its_place(self) -> None:
        files = rendered_files()
        self.assertRegex(files["own proxy"], r"\nproxy_max_clients = 5\nsession_resp3 = false\n\Z")
        self.assertRegex(files["own dashboard"], r'\nsentinel_failover_timeout = "2m"\nha_min_sync = 1\n\Z')

    def test_each_host_is_recognised_in_later_runs(self) -> None:
        folder, files = Path(self.enterContext(tempfile.TemporaryDirectory())), rendered_files()
        for role, _, name in self.KEYS:
            tasks = yaml.safe_load((PLAYBOOKS / f"roles/{role}/tasks/settings.yml").read_text())
            (script,) = (it["ansible.builtin.shell"] for it in tasks if it.get("register") == name)
            for text, is_enabled, is_old in (
                (read(f"conf/{role}.toml"), "false", False), ("", "false", False), (files[role], "true", False),
                (files[f"old {role}"], "false", True), ("", "true", True),
            ):
                with self.subTest(role=role, text=text[:30], is_enabled=is_enabled):
                    (folder / f"{role}.toml").write_text(text)
                    local = f"systemctl() {{ {is_enabled}; }}\n{script.replace('/etc/codis', '.')}"
                    self.assertEqual(subprocess.run(["sh", "-c", local], cwd=folder, check=False).returncode == 0, is_old)

    def test_a_server_restarts_for_another_version_of_its_companion(self) -> None:
        module, _ = load_module("codis_stale")
        program = Path(self.enterContext(tempfile.TemporaryDirectory())) / "codis-server-start"
        module["COMPANION"] = str(program)
        subprocess.run(["install", "/bin/sleep", program], check=True)
        companion = self.enterContext(subprocess.Popen([program, "60"]))
        self.addCleanup(companion.kill)
        for installed, expected in (("/bin/sleep", [False, False]), ("/bin/true", [True, False])):
            subprocess.run(["install", installed, program], check=True)
            found = [module["is_stale"](unit, os.getpid(), math.inf) for unit in ("codis-server@1", "codis-proxy")]
            self.assertEqual(found, expected)


class OpenPorts(unittest.TestCase):
    GROUPS = ("servers", "sentinels", "proxies", "dashboards", "coordinators")
    PASSWORDS = ("codis_product_auth", "codis_sentinel_auth", "codis_session_auth", "codis_admin_auth")

    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name in ("roles", "library", "tasks", "filter_plugins", "ansible.cfg"):
            (self.folder / name).symlink_to(PLAYBOOKS / name)

    def warnings(self, *hosts: dict[str, Any]) -> list[str]:
        """Returns the warnings for hosts with these variables, each of which has all roles."""
        members = {f"host{number}": variables for number, variables in enumerate(hosts)}
        (self.folder / "hosts.json").write_text(json.dumps({group: {"hosts": members} for group in self.GROUPS}))
        site = yaml.safe_load((PLAYBOOKS / "site.yml").read_text())
        tasks = [it for it in site[0]["tasks"] if it["name"] == "Warn about open ports"]
        play = {"hosts": "all", "connection": "local", "roles": ["codis"], "tasks": tasks}
        (self.folder / "play.json").write_text(json.dumps([play]))
        done = subprocess.run(
            ["ansible-playbook", "--inventory=hosts.json", "--check", "play.json"], cwd=self.folder, check=False,
            env=os.environ | {"ANSIBLE_NOCOLOR": "1"}, stdin=subprocess.DEVNULL, capture_output=True, text=True,
        )
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        texts = [" ".join(it.split()) for it in done.stderr.split("[WARNING]:")]
        return [it for it in texts if "Set codis_" in it]

    def test_each_open_port_is_named_once_with_its_variable(self) -> None:
        users = self.folder / "users.acl"
        users.write_text("user default on nopass ~* &* +@all\r\n", encoding="utf-8-sig")
        others = {"codis_session_auth": "a", "codis_proxy_sentinel_masters": ["a"], "codis_coordinator": "zookeeper"}
        found = self.warnings({"codis_proxy_acl_file": str(users)}, others)
        expected = (
            ("6379, 6380", "codis_product_auth"), ("26379", "codis_sentinel_auth"), ("19000", "codis_session_auth"),
            ("18080", "codis_admin_auth"), ("19379", "codis_proxy_sentinel_auth"), ("2380 of etcd", "codis_tls"),
            ("2181", "codis_firewall"),
        )
        self.assertEqual([sum(port in it and name in it for it in found) for port, name in expected], [1] * 7, found)
        self.assertEqual(len(found), len(expected))

    def test_the_defaults_leave_five_things_open(self) -> None:
        self.assertEqual(len(self.warnings({})), 5)

    def test_a_protected_cluster_gets_no_warning(self) -> None:
        closed = dict.fromkeys(self.PASSWORDS, 123456)
        users = self.folder / "users.acl"
        users.write_text("user app on >secret ~* +@all\n")
        self.assertEqual(self.warnings(
            closed | {"codis_tls": True, "codis_proxy_sentinel_masters": ["a"], "codis_proxy_sentinel_auth": "b"},
            closed | {"codis_firewall": True, "codis_session_auth": "", "codis_proxy_settings": {"session_auth": "b"}},
            closed | {"codis_coordinator_auth": "a:b", "codis_session_auth": "", "codis_proxy_acl_file": str(users)},
        ), [])
