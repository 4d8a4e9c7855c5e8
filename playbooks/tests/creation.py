"""An interrupted creation of a cluster. `without_hosts.py` runs these tests; codis-admin is a stub."""

import tempfile
import tomllib
import unittest
from pathlib import Path
from typing import Any
from unittest import mock

from local import load_module

NEW = {"write_ack": "sync", "pins": {"1-15": "any"}}


class Creation(unittest.TestCase):
    def setUp(self) -> None:
        self.module, shared = load_module("codis_product")
        self.error = shared.CodisError
        self.intent = self.module["UNFINISHED"] = Path(self.enterContext(tempfile.TemporaryDirectory())) / "intent"
        self.stats: dict[str, Any] = {
            "slots": [{"group_id": 0}],
            "group": {"models": [{"id": 1, "servers": [{"server": "a:1"}, {"server": "b:1"}]}]},
            "sentinels": {"model": {"servers": ["s:1"]}},
        }

    def converge(self, fails: str = "", check_mode: bool = False, **params: Any) -> dict[str, Any]:
        """Returns the mode and the pins of the last file. `fails` is "dry run", or "apply" for a failure after the slots."""
        files = []

        def apply(text: str, *flags: str) -> list[str]:
            files.append(tomllib.loads(text))
            step = "dry run" if "--dry-run" in flags else "apply"
            if step == "apply" and not self.stats["slots"][0]["group_id"]:
                self.assertTrue(self.intent.exists())
                self.stats["slots"][0]["group_id"] = 1
            if step == fails:
                raise self.error(step)
            return []

        admin = mock.Mock(return_value=self.stats, apply=apply, apply_and_migrate=lambda text: apply(text()))
        inventory = {
            "groups": {"1": ["a:1", "b:1"]}, "sentinels": ["s:1"], "spares": [], "zones": {}, "remove_host": None,
            "has_served": False, "rebalance": False, "pin": True, "write_ack": None,
        }
        self.module["converge"](mock.Mock(params=inventory | params, check_mode=check_mode), admin, [])
        return {key: files[-1][key] for key in NEW if key in files[-1]}

    def test_the_next_run_completes_it_once(self) -> None:
        for rebalance in (False, True):
            with self.subTest(rebalance=rebalance):
                self.stats["slots"][0]["group_id"] = 0
                for _ in range(2):
                    self.assertRaises(self.error, self.converge, "apply", rebalance=rebalance)
                self.assertEqual(self.converge(check_mode=True), NEW)
                self.assertEqual(self.converge(rebalance=rebalance), NEW)
                self.assertEqual(self.converge(rebalance=rebalance), {})

    def test_a_check_or_a_refused_plan_records_nothing(self) -> None:
        self.assertEqual(self.converge(check_mode=True), NEW)
        self.assertRaises(self.error, self.converge, "dry run")
        self.assertFalse(self.intent.exists())

    def test_missing_pins_show_no_intent(self) -> None:
        self.stats["slots"][0]["group_id"] = 1
        self.assertRaises(self.error, self.converge, "apply")
        self.assertEqual(self.converge(), {})

    def test_a_stored_mode_and_the_inventory_take_precedence(self) -> None:
        self.assertRaises(self.error, self.converge, "apply")
        self.stats["write_ack"] = {"stored": True}
        self.assertEqual(self.converge(pin=False), {})
        self.assertFalse(self.intent.exists())
