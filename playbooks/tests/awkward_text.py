"""Awkward passwords reach each file and each module unchanged. `without_hosts.py` runs these tests."""

import ast
import json
import os
import re
import runpy
import subprocess
import tempfile
import tomllib
import unittest
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import yaml
from ansible.parsing.vault import VaultLib, VaultSecret
from local import PLAYBOOKS, ROOT, load_module, run

HARD = " '\"a #b ;c\\n\\\"$HOME`id`%s%%{{ 7 }}{% if {#&?=/@:é\N{KEY}\u2028\x85'\" \\"
# By host: how the inventory has the password, and its text.
PASSWORDS = {
    "unsafe": ("unsafe", HARD),
    "vault": ("vault", HARD),
    "list": ("plain", "[1,2]"),
    "quoted": ("plain", "'a' #\"b'"),
}
NAMES = ("product", "session", "admin", "sentinel", "coordinator")
TEMPLATES = (
    "server/server.conf", "server/defaults", "sentinel/sentinel.conf", "sentinel/alerts.conf", "proxy/proxy.toml",
    "dashboard/dashboard.toml", "fe/defaults", "monitoring/prometheus.yml", "backup/backup.json",
)


def in_yaml(form: str, password: str) -> str:
    if form == "vault":
        return "!vault " + json.dumps(VaultLib().encrypt(password, VaultSecret(b"key")).decode())
    return ("!unsafe " if form == "unsafe" else "") + yaml.safe_dump(password, default_style='"', width=999).strip()


def arguments(node: Any) -> Iterator[str]:
    """Finds the expressions that pass one password to a module."""
    if isinstance(node, str) and re.fullmatch(r"\{\{ [^}]*\bcodis_\w+_auth\b[^}]*\}\}\n?", node):
        yield node
    elif isinstance(node, dict):
        yield from arguments([value for name, value in node.items() if name not in ("vars", "state")])
    elif isinstance(node, list):
        for item in node:
            yield from arguments(item)


class AwkwardText(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        cls.folder = folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        for name in ("roles", "filter_plugins", "ansible.cfg"):
            (folder / name).symlink_to(PLAYBOOKS / name)
        (folder / "host_vars").mkdir()
        (folder / "key").write_text("key")
        groups = ("servers", "sentinels", "proxies", "dashboards", "web", "coordinators")
        hosts = "".join(f"{host} codis_address=127.0.0.1\n" for host in PASSWORDS)
        (folder / "inventory").write_text("".join(f"[{group}]\n{hosts}" for group in groups))
        for host, (form, password) in PASSWORDS.items():
            value = in_yaml(form, password)
            lines = [f"codis_{name}_auth: {value}" for name in NAMES]
            lines += [f"codis_alerts: {{mail_to: [a@b, c@d], mail_smtp_password: {value}}}"]
            lines += [f"codis_server_settings: {{tls-key-file-pass: {value}}}"]
            (folder / f"host_vars/{host}.yml").write_text("\n".join(lines))
        files = [file for pattern in ("*.yml", "tasks/*", "vars/*", "roles/*/tasks/*") for file in PLAYBOOKS.glob(pattern)]
        cls.expressions = sorted(set(arguments([yaml.load(file.read_text(), yaml.CBaseLoader) for file in files])))
        paths = {name: f"roles/{name.replace('/', '/templates/')}.j2" for name in TEMPLATES}
        message = {name: "{{ lookup('template', '" + path + "', convert_data=false) | string }}" for name, path in paths.items()}
        message |= {"arguments": cls.expressions, "env": "{{ codis_environment }}", "wanted": "{{ codis_passwords }}"}
        (folder / "play.yml").write_text(yaml.safe_dump([{
            "hosts": "all", "connection": "local", "roles": ["codis"], "vars": {"server_port": 0},
            "vars_files": ["roles/server/vars/main.yml", "roles/backup/vars/main.yml"],
            "tasks": [{"debug": {"msg": message}}],
        }]))
        environment = os.environ | {"ANSIBLE_CALLBACK_RESULT_FORMAT": "json"}
        output = run("ansible-playbook", "play.yml", "--vault-password-file=key", cwd=folder, env=environment)
        decode = json.JSONDecoder().raw_decode
        cls.results = {host: decode(output.partition(f"[{host}] => ")[2])[0]["msg"] for host in PASSWORDS}

    def check(self, read: Any) -> None:
        """`read` returns passwords from the results of one host."""
        for host, (_, password) in PASSWORDS.items():
            with self.subTest(host):
                found = read(self.results[host])
                self.assertEqual(found, [password] * max(len(found), 1))

    def test_arguments_of_modules(self) -> None:
        self.assertGreater(len(self.expressions), 5)
        self.check(lambda it: [value.removesuffix("\n") for value in it["arguments"]])

    def test_a_password_that_is_an_invalid_template_is_refused_and_not_shown(self) -> None:
        # The first task of site.yml, which needs no host.
        task = (PLAYBOOKS / "tasks/compare-passwords.yml").read_text().partition("\n\n- name")[0]
        (self.folder / "first.yml").write_text(task)
        play = {"hosts": "all", "connection": "local", "roles": ["codis"], "tasks": [{"import_tasks": "first.yml"}]}
        (self.folder / "check.yml").write_text(yaml.safe_dump([play]))
        command = ["ansible-playbook", "check.yml", "--vault-password-file=key", "-i", "inventory", "-i", "raw,"]
        (self.folder / "host_vars/raw.yml").write_text("codis_admin_auth: 's3cr3t{{'")
        with self.assertRaisesRegex(AssertionError, "write `!unsafe` before") as refusal:
            run(*command, cwd=self.folder, env=os.environ | {"ANSIBLE_CALLBACK_RESULT_FORMAT": "json"})
        self.assertNotIn("s3cr3t", str(refusal.exception))
        self.assertEqual(set(re.findall(r"fatal: \[(\w+)", str(refusal.exception))), {"raw"})

    def test_variables_of_commands(self) -> None:
        def read(results: dict[str, Any]) -> list[str]:
            # A module converts a string to the dictionary that it expects.
            variables = ast.literal_eval(results["env"]) if isinstance(results["env"], str) else results["env"]
            timer = json.loads(results["backup/backup.json"])["env"]
            return [it[f"CODIS_{name}_AUTH"] for it in (variables, timer) for name in ("ADMIN", "ETCD", "PRODUCT")]

        self.check(read)

    def test_the_comparison_with_running_processes(self) -> None:
        module, _ = load_module("codis_passwords")

        def read(results: dict[str, Any]) -> list[str]:
            found = []
            for unit, name in (("server@1", "server/server.conf"), ("sentinel", "sentinel/sentinel.conf"),
                               ("proxy", "proxy/proxy.toml"), ("dashboard", "dashboard/dashboard.toml")):
                process = module["Process"](f"codis-{unit}", results["wanted"])
                process.file = self.folder / "file"
                process.file.write_text(results[name])
                for setting in process.wanted.keys() - {"session_auth_previous"}:
                    found += [process.current(setting), process.wanted[setting]]
            return found

        self.check(read)

    def test_toml_files(self) -> None:
        settings = [("proxy", "session_auth"), ("proxy", "product_auth"), ("dashboard", "coordinator_auth")]
        self.check(lambda it: [tomllib.loads(it[f"{kind}/{kind}.toml"])[name] for kind, name in settings])

    def test_prometheus(self) -> None:
        self.check(lambda it: [
            job["basic_auth"]["password"] for job in yaml.safe_load(it["monitoring/prometheus.yml"])["scrape_configs"]
        ])

    def test_environment_files(self) -> None:
        # Within double quotes, systemd has the escapes of the shell.
        files = [("server/defaults", "SENTINEL"), ("fe/defaults", "ADMIN"), ("fe/defaults", "ETCD")]
        self.check(lambda it: [run("sh", "-c", f'{it[file]}\nprintf %s "$CODIS_{name}_AUTH"') for file, name in files])

    def test_alerts(self) -> None:
        parse = runpy.run_path(str(ROOT / "conf/scripts/alert_settings.py"))["parse"]

        def read(results: dict[str, Any]) -> list[str]:
            settings, problems = parse(results["sentinel/alerts.conf"])
            self.assertEqual((problems, settings["mail_to"]), ([], "a@b, c@d"))
            return [settings["sentinel_password"], settings["mail_smtp_password"]]

        self.check(read)

    def test_a_server(self) -> None:
        _, shared = load_module("codis_passwords")

        def read(results: dict[str, Any]) -> list[str]:
            file, path = self.folder / "server.conf", self.folder / "socket"
            file.write_text(results["server/server.conf"] + f"unixsocket {path}\nappendonly no\n")
            with subprocess.Popen(["redis-server", file], stdout=subprocess.PIPE, cwd=self.folder) as process:
                try:
                    next(line for line in process.stdout if b"ready to accept" in line.lower())
                    with closing(shared.Redis(str(path), results["wanted"]["proxy"]["product_auth"])) as server:
                        names = ("requirepass", "masterauth", "tls-key-file-pass")
                        return [server.call("CONFIG", "GET", name)[1].decode() for name in names]
                finally:
                    process.kill()

        self.check(read)
