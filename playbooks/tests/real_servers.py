"""Waits and changes of `appendonly` on real servers. `without_hosts.py` runs these tests."""

import json
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
import unittest
from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path
from typing import Any
from unittest import mock

from local import PLAYBOOKS, ROOT, load_module, run

PEERS = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")) / "peers"
DEBIAN = Path(shutil.which("redis-server"))
SHARED = load_module("codis_persistence")[1]


def programs() -> list[Path]:
    peers = [PEERS / name / "server" for name in ("redis-6.2", "redis-8", "valkey-9")]
    for missing in (peer for peer in peers if not peer.exists()):
        print(f"WITHOUT {missing.parent.name}: it is missing, run scripts/peers", file=sys.stderr)
    return [DEBIAN, *filter(Path.exists, peers)]


def until(holds: Callable[[], Any]) -> None:
    deadline = time.monotonic() + 60
    while time.monotonic() < deadline:
        with suppress(SHARED.CodisError, OSError):
            if holds():
                return
        time.sleep(0.02)
    raise AssertionError("the condition does not hold after 60 s")


class Server:
    def __init__(self, test: unittest.TestCase, settings: str = "", program: Path = DEBIAN) -> None:
        self.test, self.program = test, program
        self.folder = Path(test.enterContext(tempfile.TemporaryDirectory()))
        with socket.create_server(("127.0.0.1", 0)) as free:
            self.port = free.getsockname()[1]
        self.address, self.file = f"127.0.0.1:{self.port}", self.folder / f"{self.port}.conf"
        self.configure(settings)
        self.start()

    def configure(self, settings: str) -> None:
        common = f'bind 127.0.0.1\nport {self.port}\nsave ""\nrepl-diskless-sync yes\nrepl-diskless-sync-delay 0\n'
        self.file.write_text(common + settings)

    def start(self) -> None:
        # As with codis-server-start, CONFIG REWRITE does not change the operator's file.
        command = [self.program, shutil.copy(self.file, self.folder / "redis.conf")]
        self.process = self.test.enterContext(subprocess.Popen(command, stdout=subprocess.DEVNULL, cwd=self.folder))
        self.test.addCleanup(self.process.kill)
        until(lambda: self.process.poll() is not None or self.call("DBSIZE") >= 0)
        self.test.assertIsNone(self.process.poll())

    def restart(self, stop: Callable[[subprocess.Popen], None]) -> None:
        stop(self.process)
        self.process.wait()
        self.start()

    def call(self, *words: str) -> Any:
        with closing(SHARED.Redis(self.address)) as connection:
            return connection.call(*words)

    def break_saves(self) -> None:
        (self.folder / "dump.rdb").mkdir()
        self.call("CONFIG", "SET", "save", "3600 1")
        self.call("BGSAVE")
        until(lambda: b"rdb_last_bgsave_status:err" in self.call("INFO", "persistence"))


class Persistence(unittest.TestCase):
    def setUp(self) -> None:
        self.module, self.shared = load_module("codis_persistence")

    def managed(self, server: Server) -> Any:
        return self.module["Server"](server.file, "127.0.0.1")

    def test_switching_on_replaces_an_old_append_only_file(self) -> None:
        for program in programs():
            with self.subTest(program.parent.name):
                server = Server(self, "appendonly yes\n", program)
                server.call("SET", "key", "old")
                server.configure("")
                server.restart(subprocess.Popen.terminate)
                server.call("SET", "key", "new")
                managed = self.managed(server)
                self.assertTrue(managed.enable(True))
                self.assertEqual(managed.inspect(), (False, ""))
                self.assertEqual([managed.enable(False), managed.enable(False)], [True, False])
                server.configure("appendonly yes\n")
                server.restart(subprocess.Popen.kill)
                self.assertEqual(server.call("GET", "key"), b"new")

    def test_a_file_that_cannot_be_written_stays_off(self) -> None:
        server = Server(self)
        (server.folder / "appendonlydir").touch()
        with self.assertRaises(self.shared.CodisError):
            self.managed(server).enable(False)
        self.assertEqual(self.managed(server).inspect(), (False, ""))

    def test_a_stopped_server_counts_as_its_file_says(self) -> None:
        server = Server(self)
        server.process.kill()
        server.process.wait()
        is_on, error = self.managed(server).inspect()
        self.assertEqual((is_on, server.address in error), (False, True))
        server.configure("appendonly yes\n")
        self.assertEqual(self.managed(server).inspect(), (True, ""))

    def test_a_server_that_never_saves_keeps_its_keys_across_a_restart(self) -> None:
        for settings in ("", "appendonly yes\n"):
            server = Server(self, settings)
            server.configure("appendonly no\n")
            self.assertEqual(self.managed(server).save(), [str(server.folder / "dump.rdb")])
            server.call("SET", "key", "last")
            server.restart(subprocess.Popen.terminate)
            self.assertEqual(server.call("GET", "key"), b"last")
        server.configure("save 60 1\n")
        self.assertEqual(self.managed(server).save(), [])

    def test_switching_off_keeps_the_keys_of_a_server_without_snapshots(self) -> None:
        for program in programs():
            with self.subTest(program.parent.name):
                server = Server(self, "appendonly yes\n", program)
                managed = self.managed(server)
                self.assertEqual([managed.leave(it) for it in (True, False, False)], [True, True, False])
                server.configure("appendonly no\nsave 3600 1\n")
                server.call("SET", "key", "last")
                server.restart(subprocess.Popen.terminate)
                self.assertEqual(server.call("GET", "key"), b"last")
                server.process.kill()
                server.process.wait()
                self.assertFalse(managed.leave(False))

    def test_snapshots_are_off_only_beside_an_append_only_file_and_without_a_value(self) -> None:
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name in ("roles", "filter_plugins", "ansible.cfg"):
            (folder / name).symlink_to(PLAYBOOKS / name)
        cases = [
            ({}, ['save ""'], False), ({"appendonly": True}, ['save ""'], False), ({"appendonly": "no"}, [], True),
            ({"Save": "9 1"}, ["Save 9 1"], True), ({"include": "own.conf"}, [], True),
            ({"appendonly": False, "save": ""}, ['save ""'], False),
        ]
        that = ["server_lines | select('match', '(?i)save ') | list == lines", "server_saves | bool == saves"]
        (folder / "play.json").write_text(json.dumps([{
            "hosts": "localhost", "vars_files": ["roles/server/vars/main.yml"], "tasks": [{"assert": {"that": that}}],
            "vars": {"codis_server_settings": settings, "lines": lines, "saves": saves},
        } for settings, lines, saves in cases]))
        run("ansible-playbook", "play.json", cwd=folder)

    def test_the_play_stops_until_the_inventory_has_a_value(self) -> None:
        server = Server(self)
        folder = server.folder
        for name in ("roles", "library", "filter_plugins", "ansible.cfg"):
            (folder / name).symlink_to(PLAYBOOKS / name)
        shared = shutil.copytree(PLAYBOOKS / "module_utils", folder / "module_utils") / "codis.py"
        shared.write_text(shared.read_text().replace("/etc/codis/server", str(folder)))
        (folder / "inventory").write_text("[servers]\none codis_address=127.0.0.1\n[proxies]\ntwo\n")

        def check(*values: dict[str, Any]) -> None:
            (folder / "play.json").write_text(json.dumps([{
                "hosts": "all", "connection": "local", "roles": ["codis"],
                "vars": {"codis_groups": {1: [f"one:{server.port}"]}, "codis_server_settings": settings},
                "tasks": [{"import_role": {"name": "server", "tasks_from": "check"}}],
            } for settings in values]))
            run("ansible-playbook", "play.json", cwd=folder, env=os.environ | {"ANSIBLE_CALLBACK_RESULT_FORMAT": "json"})

        with self.assertRaisesRegex(AssertionError, f"appendonly is off at {server.address},"):
            check({"maxmemory": "1gb"})
        with self.assertRaisesRegex(AssertionError, "has no value for appendonly"):
            check({"appendonly": None})
        check({"appendonly": "yes"}, {"appendonly": False})


class Waits(unittest.TestCase):
    """The dashboard is a stub that lists the servers and has no finding, as before its next poll."""

    # With 100 keys, a rewrite takes 100 s.
    # Valkey 9 needs no rewrite after a sync through its disk.
    SLOW = "rdb-key-save-delay 1000000\nrepl-diskless-load swapdb\n"

    def setUp(self) -> None:
        self.module, self.shared = load_module("codis_groups")

    def group(self, master: str = "", replica: str = "", program: Path = DEBIAN) -> list[Server]:
        self.servers = [Server(self, "appendonly yes\n" + it, program) for it in (master, replica)]
        self.servers[0].call("MSET", *(str(number // 2) for number in range(200)))
        self.servers[1].call("REPLICAOF", "127.0.0.1", str(self.servers[0].port))
        return self.servers

    def faults(self, **params: str) -> list[str]:
        admin = mock.Mock(environment={}, return_value=[{"server": it.address, "group": 1} for it in self.servers])
        admin.findings.return_value = []
        return self.module["find_faults"](admin, {"require": "sync", "member": None, "linked": None, "stopping": None} | params, [])

    def expect(self, text: str, is_in_progress: bool, **params: str) -> None:
        wanted = [(True, is_in_progress)]
        until(lambda: [(text in it, isinstance(it, self.shared.InProgress)) for it in self.faults(**params)] == wanted)

    def end_child(self, server: Server) -> None:
        """Kills the process that writes a snapshot or a rewrite, which would outlive its server."""
        for child in Path(f"/proc/{server.process.pid}/task/{server.process.pid}/children").read_text().split():
            os.kill(int(child), signal.SIGKILL)

    def test_a_master_stops_only_once_its_replica_has_written_its_first_file(self) -> None:
        for program in programs():
            with self.subTest(program.parent.name):
                master, replica = self.group(replica=self.SLOW, program=program)
                self.expect(f"{replica.address} is still writing its append-only file", True, stopping=master.address)
                self.assertEqual(self.faults(linked=replica.address, stopping=replica.address), [])
                until(lambda it=replica: b"aof_rewrite_in_progress:1" in it.call("INFO", "persistence"))
                replica.call("CONFIG", "SET", "rdb-key-save-delay", "0")
                self.end_child(replica)
                until(lambda it=master: not self.faults(stopping=it.address))
                master.process.kill()
                replica.restart(subprocess.Popen.kill)
                self.assertEqual(replica.call("DBSIZE"), 100)

    def test_one_other_server_with_its_file_suffices_and_a_single_server_may_stop(self) -> None:
        master, slow = self.group(replica=self.SLOW)
        self.addCleanup(self.end_child, slow)
        self.expect("is still writing", True, stopping=master.address)
        self.servers.append(Server(self, f"appendonly yes\nreplicaof 127.0.0.1 {master.port}\n"))
        until(lambda: not self.faults(stopping=master.address))
        self.servers = [master]
        self.assertEqual(self.faults(stopping=master.address), [])

    def test_a_server_without_an_append_only_file_needs_only_its_link(self) -> None:
        master, _ = self.group(replica="appendonly no\n")
        until(lambda: not self.faults(stopping=master.address))

    def test_a_failed_rewrite_and_a_dead_server_are_not_in_progress(self) -> None:
        master, replica = self.group()
        until(lambda: not self.faults(stopping=master.address))
        replica.call("CONFIG", "SET", "rdb-key-save-delay", "1000000")
        replica.call("BGREWRITEAOF")
        self.end_child(replica)
        self.expect("cannot write its append-only file", False, stopping=master.address)
        replica.process.kill()
        self.expect("does not answer", False, stopping=master.address)
        self.expect("does not answer", False, linked=replica.address)

    def test_a_sync_is_in_progress_while_the_master_delays_it(self) -> None:
        master, replica = self.group(master="repl-diskless-sync-delay 1000\n")
        self.expect("does not have the data of its master", True, linked=replica.address)
        self.expect("does not have the data of its master", True, stopping=master.address)
        master.process.kill()
        self.expect("does not have the data of its master", False, linked=replica.address)

    def test_a_parked_server_needs_a_link_only_while_it_is_in_a_group(self) -> None:
        master, parked = self.group()
        parked.call("REPLICAOF", "127.0.0.1", "1")
        self.assertEqual(len(self.faults(linked=parked.address)), 1)
        self.servers = [master]
        self.assertEqual(self.faults(linked=parked.address, member=parked.address, stopping=parked.address), [])

    def test_a_change_of_tls_waits_for_each_replica_that_is_not_parked(self) -> None:
        master, replica = self.group()
        managed = load_module("codis_tls")[0]["Server"](replica.file, "127.0.0.1")
        until(lambda: not managed.link_faults())
        master.process.kill()
        until(lambda: managed.link_faults() == ["it does not reach its master"])
        replica.call("REPLICAOF", "127.0.0.1", "1")
        self.assertEqual(managed.link_faults(), [])

    def test_only_progress_extends_a_wait(self) -> None:
        def seconds_until_failure(faults: Callable[[float], list[str]], sync_seconds: int = 1800) -> float:
            clock = mock.Mock(now=0)
            clock.monotonic = lambda: clock.now
            clock.sleep = lambda seconds: setattr(clock, "now", clock.now + seconds)
            with mock.patch.object(self.shared, "time", clock):
                self.assertTrue(self.shared.poll(lambda: faults(clock.now), 60, sync_seconds))
            return clock.now

        syncing = self.shared.InProgress("syncing")
        self.assertEqual(seconds_until_failure(lambda _: [syncing]), 1800)
        self.assertEqual(seconds_until_failure(lambda _: [syncing], 0), 60)
        self.assertEqual(seconds_until_failure(lambda _: [syncing, "dead"]), 60)
        self.assertEqual(seconds_until_failure(lambda now: [syncing if now <= 500 else "dead"]), 560)
