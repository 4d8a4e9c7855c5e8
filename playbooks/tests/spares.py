"""Spares and zones in the inventory, and the modules after a replacement. `without_hosts.py` runs these tests."""

import json
import os
import runpy
import tempfile
import unittest
from pathlib import Path
from unittest import mock

import yaml
from local import PLAYBOOKS, load_module, run


class Inventory(unittest.TestCase):
    def check(self, that, zones, **variables):
        """Runs the checks of site.yml for spares and zones, and then an assertion, as codis01 of the sample inventory."""
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name in ("roles", "filter_plugins", "ansible.cfg"):
            (folder / name).symlink_to(PLAYBOOKS / name)
        inventory = yaml.safe_load((PLAYBOOKS / "inventory/hosts.yml").read_text())
        inventory["all"]["vars"] = variables
        for host, zone in zones.items():
            inventory["all"]["hosts"][host]["codis_zone"] = zone
        (folder / "hosts.yml").write_text(yaml.safe_dump(inventory))
        tasks = yaml.safe_load((PLAYBOOKS / "tasks/check-site.yml").read_text())
        checks = [it for it in tasks if it["name"] in ("Check the spares", "Check the zones", "Check the roles of the zones")]
        (folder / "play.json").write_text(json.dumps([{
            "hosts": "codis01", "connection": "local", "roles": ["codis"], "vars_files": ["roles/firewall/vars/main.yml"],
            "vars": {"firewall_listening": {}}, "tasks": [*checks, {"assert": {"that": that}}],
        }]))
        environment = os.environ | {"ANSIBLE_CALLBACK_RESULT_FORMAT": "json"}
        run("ansible-playbook", "--inventory=hosts.yml", "play.json", cwd=folder, env=environment)

    def test_spares_get_ports_and_zones_get_addresses(self):
        self.check([
            "codis_server_ports == ['6379', '6380', '6381']",
            "6381 in firewall_ports and 6382 not in firewall_ports",
            "codis_spare_addresses == ['10.0.10.20:6381', '10.0.10.21:6382']",
            "codis_group_addresses[1] == ['10.0.10.20:6379', '10.0.10.21:6380']",
            "codis_zone_addresses == {'0': ['10.0.10.21'], 'eu.west': ['10.0.10.20', '10.0.10.23']}",
        ], {"codis01": "eu.west", "codis02": 0, "codis03": None, "codis04": "eu.west"},
            codis_spares=["codis01:6381", "codis02:6382"])

    def test_blank_variables_declare_nothing(self):
        that = ["codis_server_ports == ['6379', '6380']", "codis_spare_addresses == []", "codis_zone_addresses == {}"]
        self.check(that, {"codis01": ""}, codis_spares=None)

    def test_the_play_refuses_a_wrong_spare_or_zone(self):
        with self.assertRaisesRegex(AssertionError, "but codis01:6379 is also in codis_groups"):
            self.check(["true"], {}, codis_spares=["codis01:6379"])
        with self.assertRaisesRegex(AssertionError, "Correct rack 2"):
            self.check(["true"], {"codis01": "rack-1", "codis05": "rack 2"})

    def test_a_role_needs_the_zone_of_a_host(self) -> None:
        zones = {"codis01": "west", "codis02": 2}
        self.check(["true"], zones, codis_standby_zones=[2], codis_preferred_zones=None)
        with self.assertRaisesRegex(AssertionError, "but no host is in East, and west is in both"):
            self.check(["true"], zones, codis_standby_zones=["East", "west"], codis_preferred_zones=["west"])
        with self.assertRaisesRegex(AssertionError, "but west is no list"):
            self.check(["true"], zones, codis_preferred_zones="west")

    def test_each_fault_of_a_spare_is_named(self):
        faults = runpy.run_path(str(PLAYBOOKS / "filter_plugins/codis.py"))["spare_faults"]
        for spares, text in (
            ("a:2", "no list"), (["a"], "not HOST:PORT"), ([{"a": 2}], "not HOST:PORT"), (["a:65536"], "not HOST:PORT"),
            (["a:2-3"], "not HOST:PORT"), (["b:2"], "no host of"), (["a:1"], "also in"), (["a:2", "a:2"], "twice"),
        ):
            with self.subTest(spares):
                self.assertEqual([text in it for it in faults(spares, ["a:1"], ["a"])], [True])


class Replacements(unittest.TestCase):
    """The dashboard is a stub. In group 1, the spare c:1 has replaced b:1. The spare b:3 is in the pool."""

    def setUp(self):
        self.inventory = {"1": ["a:1", "b:1"], "2": ["a:2", "c:2"]}
        members = {1: ["a:1", "c:1"], 2: ["a:2", "c:2"]}
        self.groups = [{"id": gid, "servers": [{"server": it} for it in servers]} for gid, servers in members.items()]
        self.placement = {"spares": ["b:3"], "retired": {"b:1": {"group": 1}}, "replaced": {"1": ["b:1"]}}
        self.stats = {
            "group": {"models": self.groups}, "proxy": {"models": []}, "sentinels": {"model": {}},
            "placement": self.placement, "spares": [{"addr": "b:3", "state": "unfit"}, {"addr": "b:1", "state": "replaced"}],
        }
        self.answers = {"stats": self.stats, "--group-status": [], "--list-group": self.groups}
        self.admin = mock.Mock(environment={}, side_effect=lambda *words: self.answers[" ".join(words)])

    def instance(self, name, kind, **params):
        functions, _ = load_module(name)
        module = mock.Mock(params=params | {"env": {}}, argument_spec={"env": {"no_log": True}})
        instance = functions[kind](module)
        instance.admin = self.admin
        return instance

    def test_a_server_counts_as_replaced_until_it_has_another_use(self):
        _, shared = load_module("codis_replaced")
        self.assertEqual([shared.replaced_ports(self.admin, host) for host in "bc"], [["1"], []])
        self.placement["retired"] = {"b:4": {"group": 2, "is_withdrawn": True}}
        self.assertEqual(shared.replaced_ports(self.admin, "b"), ["1"])
        self.placement["spares"].append("b:1")
        self.assertEqual(shared.replaced_ports(self.admin, "b"), [])
        self.groups[1]["servers"].append({"server": self.placement["spares"].pop()})
        self.assertEqual(shared.replaced_ports(self.admin, "b"), [])

    def test_an_older_or_silent_dashboard_has_no_replaced_servers(self):
        _, shared = load_module("codis_replaced")
        del self.stats["placement"]
        self.assertEqual(shared.replaced_ports(self.admin, "b"), [])
        self.assertEqual(shared.replaced_ports(mock.Mock(side_effect=shared.CodisError), "b"), [])

    def test_only_a_new_spare_is_missing(self):
        module, _ = load_module("codis_product")
        params = {"groups": self.inventory, "spares": ["c:1", "b:3", "c:3"], "sentinels": [""]}
        self.assertEqual(module["missing_from"](self.stats, params), ["c:3"])

    def test_a_dead_host_loses_its_spares_and_replaced_servers(self):
        module, shared = load_module("codis_product")
        self.assertEqual(module["removals"](self.admin, self.stats, "b"), [("spare", "remove", it) for it in ("b:3", "b:1")])
        self.stats["spares"][0]["state"] = "ready"
        with self.assertRaisesRegex(shared.CodisError, "b:3 answers"):
            module["removals"](self.admin, self.stats, "b")

    def test_a_removed_group_takes_its_spare_along_and_leaves_the_replaced_server(self):
        removal = self.instance("codis_group_remove", "Removal", group=1, hosts=["a", "c"], inventory=self.inventory)
        removal.read()
        self.assertEqual(removal.servers(), ["a:1", "c:1"])
        # A second run, after the records of the group are deleted.
        del self.groups[0], self.placement["replaced"]
        removal.read()
        self.assertEqual(removal.servers(), ["a:1"])

    def test_a_replaced_server_need_not_run_but_a_spare_must(self):
        host = self.instance("codis_serves", "Host", address="b", units=["codis-server@1", "codis-server@3"])
        shown = [f"Id={unit}.service\nUnitFileState=enabled\nActiveState=failed" for unit in host.units]
        host.module.run_command.return_value = (0, "\n\n".join(shown), "")
        host.unit_fault = lambda unit: unit["Id"]
        self.assertEqual(host.stopped_units(), ["codis-server@3.service"])

    def test_stored_settings_are_in_force_at_the_spare_instead_of_the_replaced_server(self):
        functions, _ = load_module("codis_server_settings")
        functions["RECORD"] = Path(self.enterContext(tempfile.TemporaryDirectory())) / "record.json"
        self.admin.run.return_value.returncode = 0
        self.answers["server settings --allowed"] = {"hz": "a number from 1 to 500"}
        self.answers["server settings"] = {"all": {"hz": "20"}, "groups": {}}
        module = mock.Mock(params={"groups": self.inventory, "addresses": {it: it for it in ("a:1", "b:1", "b:3", "c:1")}})
        commands, in_force = functions["apply"](module, self.admin, {host: ["hz 20"] for host in "abc"})
        self.assertEqual((commands, in_force), ([], {"a:1": ["hz"], "c:1": ["hz"]}))
