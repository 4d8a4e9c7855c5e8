#!/usr/bin/python3
"""Tests of templates, filters and scripts that need no booted host."""

import hashlib
import importlib
import os
import runpy
import shutil
import socket
import subprocess
import sys
import tempfile
import tomllib
import unittest
from pathlib import Path
from unittest import mock

import yaml
from alert_files import AlertFiles
from awkward_text import AwkwardText
from creation import Creation
from local import PLAYBOOKS, ROOT, load_module, run
from older import OlderCluster
from real_servers import Persistence, Waits
from recipes import OpenPorts, Recipes, Upgrades
from rendering import AWKWARD, rendered_files
from spares import Inventory, Replacements
from standby import Standby

# unittest finds the imported tests too.
__all__ = [
    "AlertFiles", "AwkwardText", "Creation", "Inventory", "OlderCluster", "OpenPorts", "Persistence", "Recipes",
    "Replacements", "Standby", "Upgrades", "Waits",
]

FILTERS = runpy.run_path(str(PLAYBOOKS / "filter_plugins/codis.py"))


class Templates(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.files = rendered_files()

    def test_variables_of_the_inventory_override_the_defaults(self):
        self.assertEqual(tomllib.loads(self.files["proxy"])["product_name"], "own")

    def test_passwords_are_toml_strings(self):
        settings = tomllib.loads(self.files["proxy"])
        self.assertEqual((settings["product_auth"], settings["session_auth"]), (AWKWARD, "123456"))

    def test_a_proxy_has_no_second_password_by_default(self):
        self.assertNotIn("session_auth_previous", self.files["proxy"])

    def test_only_master_names_open_the_sentinel_port(self):
        self.assertNotIn("proxy_sentinel", self.files["proxy"])
        settings = tomllib.loads(self.files["sentinel port"])
        found = [settings[f"proxy_sentinel_{key}"] for key in ("addr", "masters", "auth")]
        self.assertEqual(found, ["0.0.0.0:19379", "a,b", "7"])

    def test_no_file_mentions_tls_by_default(self):
        self.assertEqual([name for name, text in self.files.items() if "tls" in text.lower()], [])

    def test_redis_settings_are_quoted(self):
        lines = self.files["server"].splitlines()
        for line in ('requirepass "a \\"b\\\\n #$c \N{KEY}"', "activerehashing yes", "save 9 1", "save 3 5", 'logfile ""'):
            self.assertIn(line, lines)

    def test_settings_are_merged_over_the_defaults_and_null_removes_one(self):
        names = ("appendonly", "maxmemory", "shutdown-timeout")
        lines = [line for line in self.files["server"].splitlines() if line.lower().startswith(names)]
        self.assertEqual(lines, ["maxmemory-policy noeviction", "appendonly yes", "MaxMemory 1gb"])
        self.assertNotIn("ha_cache", tomllib.loads(self.files["proxy"]))

    def test_only_a_new_server_frees_lazily(self) -> None:
        self.assertIn("\nlazyfree-lazy-user-del yes\n", self.files["new server"])
        self.assertNotIn("lazyfree", self.files["server"])

    def test_the_delay_of_replacements_reaches_the_dashboard(self):
        self.assertEqual(tomllib.loads(self.files["dashboard"])["ha_replace_after"], "30m")

    def test_codis_alert_reads_the_password(self):
        parse = runpy.run_path(str(ROOT / "conf/scripts/alert_settings.py"))["parse"]
        self.assertEqual(parse(self.files["sentinel"])[0]["sentinel_password"], AWKWARD)

    def test_the_coordinator_login_reaches_its_clients(self):
        self.assertEqual(tomllib.loads(self.files["dashboard"])["coordinator_auth"], "user:a b")
        self.assertIn('CODIS_ETCD_AUTH="user:a b"', self.files["fe"])


class Certificates(unittest.TestCase):
    def setUp(self):
        self.module, self.shared = load_module("codis_certificate")
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.options = {
            "folder": self.folder / "ca", "host": "one", "names": ["127.0.0.1", "one"], "days": 365, "renew_days": 90,
            "installed_cas": [], "installed": "",
        }
        self.assertTrue(self.issue())
        self.ca, self.pem = self.read("ca")

    def read(self, name):
        return [(self.folder / name / file).read_text() for file in ("ca.pem", "hosts/one.pem")]

    def issue(self, **options):
        return self.module["issue"](self.options | options, False)

    def check(self, pem, **options):
        self.module["check"](self.options | {"ca": self.ca} | options, pem)

    def test_a_certificate_is_renewed_only_near_its_end_or_for_other_names(self):
        self.check(self.pem)
        self.assertFalse(self.issue())
        self.assertTrue(self.issue(renew_days=366))
        self.assertTrue(self.issue(names=["127.0.0.1"]))
        self.assertEqual(self.read("ca")[0], self.ca)

    def test_a_lost_ca_is_not_replaced(self):
        with self.assertRaisesRegex(self.shared.CodisError, "Restore that folder"):
            self.issue(folder=self.folder / "lost", installed_cas=[self.ca])
        self.assertFalse((self.folder / "lost").exists())

    def test_each_fault_of_a_certificate_is_named(self):
        def signed(extensions="", days=1, names="IP:127.0.0.1, DNS:one"):
            return self.module["sign"]("one", f"subjectAltName = {names}\n{extensions}", days, self.folder / "ca")

        cases = {
            "has expired": signed(days=-0.5),
            "not valid for 127.0.0.1": signed(names="DNS:one"),
            "not valid for one": signed(names="IP:127.0.0.1"),
            "serverAuth and clientAuth": signed("extendedKeyUsage = serverAuth\n"),
            "does not belong to the key": (signed()[0], signed()[1]),
            "not valid under the CA": self.module["sign"]("other", "", 1, None),
        }
        for text, parts in cases.items():
            with self.subTest(text), self.assertRaisesRegex(self.shared.CodisError, text):
                self.check("".join(parts))

    def test_a_ca_is_replaced_in_three_steps(self):
        self.issue(folder=self.folder / "new")
        new_ca, new_pem = self.read("new")
        both = self.ca + new_ca
        with self.assertRaisesRegex(self.shared.CodisError, "do not trust its CA"):
            self.check(new_pem, ca=both, installed_cas=[self.ca], installed=self.pem)
        with self.assertRaisesRegex(self.shared.CodisError, "would be removed"):
            self.check(new_pem, ca=new_ca, installed_cas=[both], installed=self.pem)
        self.check(self.pem, ca=both, installed_cas=[self.ca], installed=self.pem)
        self.check(new_pem, ca=both, installed_cas=[both], installed=self.pem)
        self.check(new_pem, ca=new_ca, installed_cas=[both], installed=new_pem)

    def test_files_as_people_save_them_are_read(self):
        file = self.folder / "ca/hosts/one.pem"
        key = "\ufeff" + run("openssl", "ec", "-in", file).replace("\n", "\r\n").strip()
        chain = "\ufeff" + self.pem.replace("\n", "\r\n").strip()
        self.assertEqual(FILTERS["private_key"](key) + FILTERS["certificates"](chain), self.pem.partition("\n")[2])
        with self.assertRaisesRegex(FILTERS["AnsibleFilterError"], "has a password"):
            FILTERS["private_key"](run("openssl", "pkey", "-in", file, "-aes128", "-passout", "pass:word"))
        for encoding in ("utf-16", "utf-16-le", "utf-16-be"):
            # As Ansible reads a file.
            wide = self.pem.encode(encoding).decode(errors="surrogateescape")
            for name in ("private_key", "certificates"):
                self.assertRaisesRegex(FILTERS["AnsibleFilterError"], "UTF-16: save it as UTF-8", FILTERS[name], wide)

    def test_a_running_server_switches_reloads_and_switches_back(self):
        module, shared = load_module("codis_tls")
        shared.TLS_FOLDER = module["TLS_FOLDER"] = self.folder
        pem, ca = self.folder / "host.pem", self.folder / "ca.pem"
        pem.write_text(self.pem)
        ca.write_text(self.ca)
        (self.folder / "environment").write_text("CODIS_TLS_REDIS=mixed\n")
        with socket.create_server(("127.0.0.1", 0)) as free:
            port = free.getsockname()[1]
        file, plain = self.folder / f"{port}.conf", f'bind 127.0.0.1\nport {port}\nsave ""\nrequirepass "a \\"# TLS"\n'
        file.write_text(plain)
        written = file.stat().st_mtime_ns
        process = self.enterContext(subprocess.Popen(["redis-server", file], stdout=subprocess.PIPE, cwd=self.folder))
        self.addCleanup(process.kill)
        next(line for line in process.stdout if b"ready to accept" in line.lower())
        server = module["Server"](file, "127.0.0.1")
        self.assertTrue(server.supports_tls())
        directives = {"tls-cert-file": str(pem), "tls-key-file": str(pem), "tls-ca-cert-file": str(ca)}
        for _ in range(2):
            server.switch(True, directives, True)
        shared.Redis(server.address, 'a "# TLS', stage="on").close()
        self.assertEqual(file.read_text().count("tls-port"), 1)
        self.issue(renew_days=366)
        pem.write_text(self.read("ca")[1])
        self.assertEqual([server.reload(), server.reload()], [True, False])
        server.switch(False, directives, True)
        shared.Redis(server.address, 'a "# TLS', stage="off").close()
        self.assertEqual((file.read_text(), file.stat().st_mtime_ns), (plain, written))


class Coordinator(unittest.TestCase):
    def test_no_level_of_tls_is_skipped(self):
        levels = runpy.run_path(str(PLAYBOOKS / "filter_plugins/codis_coordinator.py"))["levels"]
        for found, wanted, expected in (
            ([], 3, [3]), ([0, 0], 0, [0]), ([0, 0], 2, [0, 1, 2]), ([3, 3], 1, [3, 2, 1]),
            # Interrupted runs, continued or reversed.
            ([1, 2], 3, [2, 3]), ([1, 2], 0, [1, 0]), ([2, 3], 3, [3]),
        ):
            self.assertEqual(levels(found, wanted), expected)


class ProductFile(unittest.TestCase):
    def describe(self, owner, stored=False, write_ack=None, **values):
        module, _ = load_module("codis_product")
        params = {"groups": {"1": ["a:1", "b:1"]}, "sentinels": ["s:1"], "pin": True, "rebalance": False}
        params |= {"spares": [], "zones": {}} | values
        stats = {"slots": [{"group_id": owner}], "write_ack": {"stored": stored}}
        return tomllib.loads(module["describe_inventory"](params | {"write_ack": write_ack}, stats))

    def test_only_a_new_product_gets_sync_and_pins(self):
        common = {"groups": [{"id": 1, "servers": ["a:1", "b:1"]}], "sentinels": ["s:1"], "rebalance": False}
        self.assertEqual(self.describe(0), common | {"write_ack": "sync", "pins": {"1-15": "any"}})
        self.assertEqual(self.describe(1), common)

    def test_spares_and_zones_are_listed(self):
        placement = {"spares": ["c:1"], "zones": {"eu.west": ["a", "c"], "1": ["b"]}}
        self.assertEqual(self.describe(0, **placement), self.describe(0) | placement)

    def test_roles_are_listed_only_if_there_are_some(self) -> None:
        roles = {"zones": {"east": ["b"], "west": ["a"]}, "standby": ["east"], "preferred": ["west"]}
        self.assertEqual(self.describe(0, **roles), self.describe(0) | roles)
        self.assertEqual(self.describe(0, standby=[], preferred=[]), self.describe(0))

    def test_the_mode_of_the_inventory_replaces_only_a_stored_one(self):
        self.assertEqual(self.describe(1, stored=True, write_ack="1")["write_ack"], "1")
        self.assertNotIn("write_ack", self.describe(0, write_ack="1"))


class BufferLimits(unittest.TestCase):
    NAME = "client-output-buffer-limit"

    def setUp(self):
        self.module, _ = load_module("codis_server_settings")
        text = "HARD SOFT SECONDS, such as 4gb 1gb 60; a size is 0 or at least 1mb"
        self.allowed = {f"{self.NAME} {kind}": text for kind in ("normal", "replica", "pubsub")}

    def stored(self, value):
        values = self.module["values_of"](FILTERS["redis_lines"]({self.NAME: value}), self.allowed)
        return {name.removeprefix(f"{self.NAME} "): value for name, value in values.items()}

    def test_each_class_is_stored_with_its_last_value(self):
        self.assertEqual(
            self.stored(["replica 1gb 0 0", "normal 0 0 0  SLAVE 4GB 2m 060"]),
            {"normal": "0 0 0", "replica": "4294967296 2000000 60"},
        )

    def test_what_the_product_would_refuse_is_left_to_the_file(self):
        self.assertEqual(self.stored(["pubsub 1gb 0 0", "pubsub 1m 0 0", "normal 0 0 0"]), {"normal": "0 0 0"})
        self.assertEqual(self.stored(["replica 1gb 0 0", '"replica" 2gb 0 0']), {})
        self.allowed = {}
        self.assertEqual(self.stored("replica 1gb 0 0"), {})

    def test_only_the_lines_of_stored_classes_need_no_restart(self):
        lines = FILTERS["redis_lines"]({self.NAME: "slave 4gb 0 0 pubsub 1kb 0 0"})
        starts = tuple(f"{it} " for it in self.module["spellings"](self.module["values_of"](lines, self.allowed)))
        self.assertEqual([it for it in lines if not it.startswith(starts)], [f"{self.NAME} pubsub 1kb 0 0"])


class Twemproxy(unittest.TestCase):
    def test_each_style_of_entry_is_replaced(self):
        for servers in ("\n  - 'h:1:2 one'", '\n  - "h:1:2 one" # note', "\n  - h:1:2 one", " [h:1:2 one]"):
            source = FILTERS["twemproxy_replace"](f"# kept\np:\n  servers:{servers}\n", "h:1", "proxy:9")
            self.assertEqual(yaml.safe_load(source)["p"]["servers"], ["proxy:9:2 one"])
            self.assertIn("# kept", source)

    def test_an_entry_without_a_name_keeps_its_hash(self):
        source = FILTERS["twemproxy_replace"]("p:\n  servers: [h:1:1, h:11:1]\n", "h:1", "proxy:9")
        self.assertEqual(yaml.safe_load(source)["p"]["servers"], ["proxy:9:1 h:1", "h:11:1"])

    def test_a_password_of_digits_is_a_string(self):
        self.assertEqual(FILTERS["twemproxy_pools"]("p: {redis_auth: 0123}")["p"]["redis_auth"], "0123")


class Timer(unittest.TestCase):
    NAMES = ("2020-01-01T000000Z", "2020-01-02T000000Z", "2020-01-03T000000Z")

    @classmethod
    def setUpClass(cls):
        program = Path(cls.enterClassContext(tempfile.TemporaryDirectory())) / "codis_backup"
        shutil.copytree(PLAYBOOKS / "module_utils", program)
        shutil.copy(PLAYBOOKS / "roles/backup/files/timer.py", program)
        sys.path.append(str(program.parent))
        cls.timer = importlib.import_module("codis_backup.timer")

    def setUp(self):
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.settings = {"folder": self.folder, "age_seconds_max": 1, "keep": 1, "env": {"CODIS_DASHBOARD": "127.0.0.1:1"}}
        programs = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")) / "debug"
        self.enterContext(mock.patch.dict(os.environ, PATH=str(programs)))
        for name in self.NAMES:
            self.add(name)

    def add(self, name):
        (self.folder / name).mkdir()
        (self.folder / name / "slots.json").write_text("[]")
        (self.folder / name / "SHA256SUMS").write_text(f"{hashlib.sha256(b'[]').hexdigest()}  slots.json\n")

    def names(self):
        return tuple(sorted(path.name for path in self.folder.iterdir()))

    def newest(self):
        return self.timer.metrics(self.settings).splitlines()[2].split()[1]

    def test_a_failed_backup_deletes_nothing_and_leaves_nothing(self):
        with self.assertRaisesRegex(self.timer.CodisError, "no dashboard answers"):
            self.timer.take_backup(self.settings)
        self.assertEqual(self.names(), self.NAMES)

    def test_the_age_ignores_incomplete_backups_and_those_of_the_future(self):
        self.add("2999-01-01T000000Z")
        (self.folder / self.NAMES[2] / "SHA256SUMS").unlink()
        self.assertEqual(self.newest(), "1577923200")
        self.settings["folder"] = self.folder / "none"
        self.assertEqual(self.newest(), "0")


class Source(unittest.TestCase):
    def test_the_version_rises_with_each_commit_and_edit(self):
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (folder / "scripts").mkdir()
        shutil.copy(ROOT / "scripts/package", folder / "scripts")
        (folder / "Cargo.toml").write_text('version = "0.1.0"\n')
        environment = {"PATH": os.environ["PATH"]}
        versions = []

        def note_version():
            versions.append(run(folder / "scripts/package", "version", env=environment).strip())

        def git(*arguments):
            run("git", "-c", "user.name=test", "-c", "user.email=test@localhost", *arguments, cwd=folder, env=environment)

        note_version()
        git("init")
        git("add", ".")
        for number in range(2):
            git("commit", "--all", "--message=test")
            note_version()
            (folder / "Cargo.toml").write_text(f'version = "0.1.0"\n# {number}\n')
            note_version()
        self.assertEqual(versions.pop(0), "0.1.0")
        git("commit", "--all", "--message=release")
        git("tag", "v0.1.0")
        note_version()
        self.assertEqual(versions[-1], "0.1.0")
        (folder / "Cargo.toml").write_text('version = "0.1.0"\n')
        note_version()
        git("commit", "--all", "--message=after")
        note_version()
        for index in range(1, len(versions)):
            run("dpkg", "--compare-versions", versions[index - 1], "lt", versions[index])

    def test_a_release_needs_the_tag_and_the_notes_of_its_version(self):
        version = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
        notes = run(ROOT / "scripts/release-notes", f"v{version}")
        self.assertIn(notes.strip(), (ROOT / "CHANGELOG.md").read_text())
        self.assertNotRegex(notes, r"(?m)^## ")
        with self.assertRaisesRegex(AssertionError, f"use the tag v{version}"):
            run(ROOT / "scripts/release-notes", "v0.0.1")

    def test_each_unit_translates_to_systemd_219(self):
        units = runpy.run_path(str(ROOT / "packages/rpm/units.py"))
        derive = units["derive"]
        for file in (ROOT / "conf/systemd").iterdir():
            derive(file.name, file.read_text())
        for line in ("ProtectFuture=true", "ExecStop=+/bin/true"):
            with self.subTest(line), self.assertRaises(units["UnitError"]):
                derive("some.service", f"[Service]\n{line}\n")

    def test_the_license_is_that_of_cargo(self):
        name = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["license"]
        self.assertTrue((ROOT / "LICENSE").read_text().startswith(f"{name} License"))


if __name__ == "__main__":
    unittest.main()
