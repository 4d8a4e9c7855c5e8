"""The plays refuse programs and packages that are older than the last release. `without_hosts.py` runs these tests.

The plays run on a copy whose paths lead into a temporary folder. Each host is a folder with stubs of
the system's commands, and its daemons are processes that only print their version.
"""

import json
import os
import re
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

from local import PLAYBOOKS

HOSTS = ("one", "two", "three")
SEE = 'see "An older cluster" in docs/upgrade.md'
CODIS_3_2 = "2018-11-04 16:22:35 +0800 @de1ad026e329561c22e2a3035fbfe89dc7fef764 @3.2.2-12-gde1ad026"
DAEMON = r"""
#include <stdio.h>
#include <unistd.h>
int main(int count, char **words) { return count > 1 ? puts("version: " VERSION "\ncompile: cc") < 0 : pause(); }
"""
# Each prints a file of its host, or records a change.
COMMANDS = {
    "systemctl": 'case $1 in show) cat services ;; list-units) ;; *) echo "systemctl $*" >>changes ;; esac',
    "dpkg-query": "cat installed",
    "apt-cache": "cat offered",
    "apt-get": 'echo "apt-get $*" >>changes',
}
# In place of each module that would ask a dashboard.
NO_DASHBOARD = """#!/bin/sh
# WANT_JSON
echo '{"failed": true, "msg": "no dashboard answers"}'
"""


class OlderCluster(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.plays = shutil.copytree(PLAYBOOKS, self.folder / "playbooks", ignore=shutil.ignore_patterns("tests", "inventory"))
        for file in filter(Path.is_file, self.plays.rglob("*")):
            if file.suffix in (".py", ".yml"):
                text = re.sub(r"/usr/bin/(?=\(?codis)|/etc/(?!os-release)|/var/", rf"{self.folder}\g<0>", file.read_text())
                file.write_text(text)
        for name in ("usr/bin", "etc/systemd/system", "packages"):
            (self.folder / name).mkdir(parents=True)
        for name in ("codis_groups", "codis_works", "codis_etcd_member", "codis_group_remove"):
            (self.plays / f"library/{name}.py").write_text(NO_DASHBOARD)
        self.hosts = {host: self.add_host(host) for host in HOSTS}

    def add_host(self, host: str) -> dict[str, str]:
        folder = self.folder / host
        folder.mkdir()
        for name, script in COMMANDS.items():
            (folder / name).write_text(f"#!/bin/sh\ncd {folder}\n{script}\n")
            (folder / name).chmod(0o755)
        for name in ("services", "installed", "offered", "changes"):
            (folder / name).touch()
        python = f"/usr/bin/env PATH={folder}:/usr/bin /usr/bin/python3"
        # The first variable is for the modules of Ansible, and the second for those of the plays.
        interpreters = {"ansible_python_interpreter": python, "ansible_python3_interpreter": python}
        return {"ansible_connection": "local", "codis_address": "127.0.0.1"} | interpreters

    def start(self, host: str, name: str, version: str) -> subprocess.Popen[bytes]:
        """Like a package manager, it deletes the program of an earlier call."""
        program = self.folder / "usr/bin" / name
        program.unlink(missing_ok=True)
        subprocess.run(["cc", f'-DVERSION="{version}"', "-o", program, "-xc", "-"], input=DAEMON.encode(), check=True)
        process = self.enterContext(subprocess.Popen([program]))
        self.addCleanup(process.kill)
        with (self.folder / host / "services").open("a") as services:
            services.write(f"MainPID={process.pid}\n\nMainPID=0\n\n")
        return process

    def play(self, name: str, *options: str) -> tuple[int, str]:
        """Returns the exit code, and the output on one line."""
        groups = dict.fromkeys(("dashboards", "proxies", "sentinels", "coordinators"), {"hosts": self.hosts})
        inventory = groups | dict.fromkeys(("servers", "web", "ha", "monitoring"), {"hosts": {}})
        (self.plays / "hosts.json").write_text(json.dumps(inventory))
        command = ["ansible-playbook", "--inventory=hosts.json", f"--extra-vars=codis_packages={self.folder}/packages"]
        done = subprocess.run(
            [*command, name, *options], cwd=self.plays, env=os.environ | {"ANSIBLE_CALLBACK_RESULT_FORMAT": "json"},
            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False,
        )
        return done.returncode, " ".join(done.stdout.replace('\\"', '"').split())

    def expect_refusal(self, text: str, name: str, *options: str) -> str:
        code, output = self.play(name, *options)
        self.assertNotEqual(code, 0, output)
        self.assertIn(text, output)
        self.assertNotRegex(output, "changed=[1-9]")
        self.assertEqual([self.changes(host) for host in HOSTS], [[]] * len(HOSTS))
        return output

    def changes(self, host: str) -> list[str]:
        return (self.folder / host / "changes").read_text().splitlines()

    def write_play(self, play: dict[str, object]) -> str:
        (self.plays / "play.json").write_text(json.dumps([play]))
        return "play.json"

    def put_packages(self, version: str) -> None:
        for name in ("common", "admin", "sentinel", "proxy", "dashboard"):
            (self.folder / f"packages/codis-{name}_{version}_amd64.deb").touch()

    def lose(self, host: str) -> None:
        self.hosts[host] = {"ansible_host": "127.0.0.1", "ansible_ssh_executable": str(self.folder / "ssh")}
        (self.folder / "ssh").write_text("#!/bin/sh\nexit 255\n")
        (self.folder / "ssh").chmod(0o755)

    def test_each_play_refuses_a_partly_upgraded_cluster(self) -> None:
        self.start("two", "codis-proxy", "0.5.0 (5556b79c)")
        self.start("three", "codis-sentinel", "0.1.0")
        self.start("three", "codis-dashboard", "0.5.9")
        self.start("one", "codis-proxy", "0.7.0")
        self.put_packages("0.7.0")
        message = (
            "Nothing was changed. The cluster runs programs that are older than 0.6.0: codis-proxy 0.5.0 on two, "
            "codis-dashboard 0.5.9 on three, codis-sentinel 0.1.0 on three. Upgrade it to 0.6.0 first, with the "
            f"playbooks of that version, or stop the cluster and run upgrade.yml: {SEE}"
        )
        for name in "upgrade site restart upgrade-redis remove-group replace-host restore drill from-codis".split():
            with self.subTest(name):
                self.expect_refusal(message, f"{name}.yml", "--extra-vars=host=three group=1 what=records")

    def test_a_host_outside_the_limit_counts_and_a_lost_one_hides_nothing(self) -> None:
        self.start("three", "codis-sentinel", "0.5.0")
        self.lose("two")
        for words in (["restart.yml", "--limit=one"], ["restart.yml"], ["upgrade-redis.yml"]):
            self.expect_refusal("0.6.0: codis-sentinel 0.5.0 on three.", *words)

    def test_current_foreign_stopped_and_lost_programs_pass(self) -> None:
        for version in ("0.6.0 (d04e40da)", "0.10.0", "1.0.0", CODIS_3_2, "unknown version"):
            self.start("one", "codis-proxy", version)
        self.start("two", "redis-sentinel", "0.1.0")
        self.start("two", "codis-server-start", "0.5.0")
        stopped = self.start("two", "codis-sentinel", "0.5.0")
        stopped.kill()
        stopped.wait()
        self.lose("three")
        code, output = self.play(self.write_play({
            "hosts": "one", "roles": ["codis"],
            "tasks": [{"import_tasks": "tasks/refuse-older.yml"}, {"assert": {"that": "versions_running | length == 5"}}],
        }))
        self.assertEqual(code, 0, output)

    def test_older_packages_are_refused_from_each_source(self) -> None:
        play = self.write_play({"hosts": "all", "roles": ["codis", "package"], "vars": {"codis_extra_packages": []}})
        self.put_packages("0.5.0~git1.2.5556b79")
        self.assertIn(SEE, self.expect_refusal("0.6.0: codis-admin_0.5.0~git1.2.5556b79, ", play))
        without_folder = ("--check", "--extra-vars=codis_packages=")
        (self.folder / "two/offered").write_text("Package: codis-common\nVersion: 0.4.0\n")
        self.expect_refusal("0.6.0: codis-common_0.4.0.", play, *without_folder)
        (self.folder / "three/installed").write_text("installed codis-proxy_0.3.0\nconfig-files codis-fe_0.2.0\n")
        self.expect_refusal("0.6.0: codis-proxy_0.3.0.", play, *without_folder)

    def test_only_a_cluster_that_is_known_to_be_stopped_is_started_with_the_new_packages(self) -> None:
        check = "TASK [Check the state of all groups]"

        def expect_check(*options: str) -> None:
            self.assertIn(check, self.expect_refusal("no dashboard answers", "upgrade.yml", *options))

        # The version of the last release before its tag, for the way back.
        self.put_packages("0.6.0~git1.2.d04e40d")
        for host in HOSTS:
            (self.folder / host / "installed").write_text("installed codis-common_0.5.0\n")
        expect_check()
        for unit in ("multi-user.target.wants/codis-dashboard.service", "sockets.target.wants/codis-proxy.socket"):
            (self.folder / "etc/systemd/system" / unit).parent.mkdir()
            (self.folder / "etc/systemd/system" / unit).symlink_to("unit")
        expect_check("--limit=one,two")
        running = self.start("three", "codis-sentinel", "0.6.0")
        expect_check()
        running.kill()
        running.wait()
        reachable = self.hosts["three"]
        self.lose("three")
        expect_check()
        self.hosts["three"] = reachable
        output = self.play("upgrade.yml", '--extra-vars={"codis_extra_packages": []}')[1]
        self.assertRegex(output, r"TASK \[Wait until the cluster can lose a process\] .*no dashboard answers")
        for host in HOSTS:
            install, start = self.changes(host)
            self.assertRegex(install, r"^apt-get install .* Dpkg::Options::=--force-confold .*/codis-admin_0\.6\.0~")
            self.assertEqual(start, "systemctl start --no-block codis-proxy.socket codis-dashboard.service")
