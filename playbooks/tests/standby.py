"""The modules in a cluster with standby and preferred zones. `without_hosts.py` runs these tests; codis-admin is a stub."""

import unittest
from typing import Any
from unittest import mock

from local import ROOT, load_module

ZONES = {"a": "west", "b": "west", "c": "east", "zone:east": "standby"}


class Standby(unittest.TestCase):
    def poll(self, hosts: str, zones: dict[str, str], **params: str) -> tuple[list[str], list[dict[str, Any]]]:
        """Returns the faults and the servers of a group. Only b and d are members, and no server has its data on disk."""
        module, shared = load_module("codis_groups")
        lines = [{"server": f"{it}:1", "group": 1, "index": at, "in_sync": it in "bd"} for at, it in enumerate(hosts)]
        records = [{"server": f"{it}:1", "datacenter": "east" if it == "e" else ""} for it in hosts]
        roles = module["zone_roles"]({"placement": {"zones": zones}, "group": {"models": [{"servers": records}]}})
        shared.Copies.is_copying = lambda _, address: False
        shared.Copies.disk_fault = lambda _, address: f"{address} has no file"
        params = {"require": "nothing", "member": "", "linked": "", "stopping": ""} | params
        servers: list[dict[str, Any]] = []
        return module["find_faults"](mock.Mock(environment={}, return_value=lines), params, servers, roles), servers

    def test_a_standby_replica_need_not_be_a_member(self) -> None:
        for member in ("c:1", "e:1"):
            self.assertEqual(self.poll("abce", ZONES, member=member)[0], [])
            self.assertEqual(self.poll("abce", {}, member=member)[0], [f"{member} is not in the in-sync set"])

    def test_a_standby_replica_is_no_copy_for_an_active_server(self) -> None:
        self.assertRegex(self.poll("abc", ZONES, stopping="a:1")[0][0], "on disk: b:1 has no file$")
        self.assertRegex(self.poll("abc", ZONES, stopping="c:1")[0][0], "on disk: a:1 has no file; b:1")

    def test_a_master_hands_over_only_where_the_dashboard_agrees(self) -> None:
        preferred = ZONES | {"zone:west": "preferred"}
        for hosts, zones, expected in (
            ("ac", {}, "c:1"), ("acb", {}, "b:1"), ("ac", ZONES, ""), ("acdb", ZONES, "d:1"),
            ("acdb", preferred, "b:1"), ("acd", preferred, ""), ("fdb", preferred, "b:1"),
        ):
            with self.subTest(hosts=hosts, zones=zones):
                successors = [it["successor"] for it in self.poll(hosts, zones)[1]]
                self.assertEqual(successors, [expected] + [""] * (len(hosts) - 1))

    def test_a_standby_proxy_counts_as_ready(self) -> None:
        module, shared = load_module("codis_ask")
        self.assertIn(module["IN_RESERVE"], (ROOT / "proxy/src/control/readiness.rs").read_text())
        module["http_get"] = mock.Mock(side_effect=[(503, module["IN_RESERVE"]), (503, "it is offline")])
        module["ask"]("a:1", "/ready", "", "")
        self.assertRaises(shared.CodisError, module["ask"], "a:1", "/ready", "", "")

    def test_a_switch_is_a_warning(self) -> None:
        _, shared = load_module("codis_product")
        note, warnings = "the roles of the zones stay unchanged", []
        self.assertIn(note, (ROOT / "admin/src/apply/plan/roles.rs").read_text())
        shared.Admin.__call__ = lambda *_, text: {"changes": [], "notes": ["a:1 does not answer", note]}
        self.assertEqual(shared.Admin({}, warnings.append).apply(""), [])
        self.assertEqual(warnings, [f"codis_standby_zones and codis_preferred_zones: {note}"])
