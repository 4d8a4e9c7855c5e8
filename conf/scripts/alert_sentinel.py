"""What a sentinel reports about its masters, their replicas and the other sentinels."""

import json
import os
import re
import socket

from alert_local import join

TIMEOUT = 2.0
# A live server has answered a PING within this time; pings are a second apart at most.
ANSWERED_MS = 3500
SCRIPTS = ("notification-script", "default-notification-script", "client-reconfig-script")


class Refused(Exception):
    """The sentinel answers, but with an error: a password or a permission is missing."""


def answers_plaintext(address: "tuple[str, int]") -> bool:
    """Whether a port replies to a plaintext PING. A TLS port closes the connection instead."""
    with socket.create_connection(address, TIMEOUT) as sock:
        try:
            sock.sendall(b"PING\r\n")
            return sock.recv(1) in (b"+", b"-")
        except ConnectionError:
            return False


class Connection:
    """One connection, in RESP2."""

    def __init__(self, address, settings):
        mode = settings["sentinel_tls"]
        is_tls = not answers_plaintext(address) if mode == "mixed" else mode
        sock = socket.create_connection(address, TIMEOUT)
        if is_tls:
            import ssl

            # Sentinels are named by address, which their certificates seldom have.
            context = ssl.create_default_context(cafile=settings["sentinel_ca_file"] or None)
            context.check_hostname = False
            # Python 3.13 would reject certificates that Redis and the sentinels accept.
            context.verify_flags &= ~ssl.VERIFY_X509_STRICT
            if settings["sentinel_cert_file"]:
                context.load_cert_chain(
                    settings["sentinel_cert_file"], settings["sentinel_key_file"] or None,
                    os.environ.get("CODIS_TLS_KEY_FILE_PASS", ""))
            sock = context.wrap_socket(sock, server_hostname=address[0])
        self.sock = sock
        self.file = sock.makefile("rb")
        if settings["sentinel_password"]:
            user = [settings["sentinel_user"]] if settings["sentinel_user"] else []
            self.checked(["AUTH", *user, settings["sentinel_password"]])

    def close(self):
        """Closes it."""
        self.file.close()
        self.sock.close()

    def calls(self, commands):
        """Sends commands together; their replies, errors among them as `Refused`."""
        out = b""
        for command in commands:
            words = [word.encode("utf-8", "surrogateescape") for word in command]
            out += b"*%d\r\n" % len(words)
            out += b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in words)
        self.sock.sendall(out)
        return [self.reply() for _ in commands]

    def checked(self, command):
        """The reply to one command; raises `Refused` if it is an error."""
        reply = self.calls([command])[0]
        if isinstance(reply, Refused):
            raise reply
        return reply

    def reply(self):
        """The next reply."""
        line = self.file.readline(1 << 16)
        if not line.endswith(b"\r\n"):
            raise OSError("the connection was closed")
        kind, rest = line[:1], line[1:-2]
        if kind == b"-":
            return Refused(rest.decode("utf-8", "replace"))
        if kind == b"+":
            return rest.decode("utf-8", "replace")
        try:
            number = int(rest)
        except ValueError:
            raise OSError("this is not a sentinel") from None
        if kind == b"$":
            if number < 0:
                return None
            data = self.file.read(number + 2)
            if len(data) != number + 2:
                raise OSError("the connection was closed")
            return data[:-2].decode("utf-8", "replace")
        if kind == b"*":
            return [self.reply() for _ in range(number)]
        if kind == b":":
            return number
        raise OSError("this is not a sentinel")


class Group:
    """A monitored master with its replicas."""

    def __init__(self, fields, master, replicas, sentinels, topology):
        flags = fields["flags"].split(",")
        shown = join(fields["ip"], fields["port"])
        self.master = join(*master) if master else shown
        # During a failover a stock leader lists the old master, and names the new one.
        self.moving = shown != self.master or "failover_in_progress" in flags
        age = int(fields.get("role-reported-time", 0))
        self.master_age = 0 if self.moving else age / 1000
        self.runs_script = any(script in fields for script in SCRIPTS)
        self.servers = {join(r["ip"], r["port"]): status(r) for r in replicas}
        if shown != self.master:
            self.servers[shown] = status(fields)
        self.servers[self.master] = "unsure" if self.moving else status(fields)
        self.sentinels = {join(s["ip"], s["port"]): status(s) for s in sentinels}
        self.ids = {join(s["ip"], s["port"]): s["name"] for s in sentinels}
        # For how many seconds an instance has been declared down.
        self.down_for = {join(i["ip"], i["port"]): int(i.get("s-down-time", 0)) / 1000
                         for i in [*replicas, *sentinels, fields]}
        self.synced = sum(r.get("master-link-status") == "ok" and status(r) == "up"
                          and join(r["ip"], r["port"]) != self.master for r in replicas)
        self.flags = topology.get("flags", [])
        self.blocked = topology.get("blocked") or []


class View:
    """All that one sentinel reports."""

    def __init__(self, address, settings):
        self.address = join(*address)
        connection = Connection(address, settings)
        try:
            self.id = connection.checked(["SENTINEL", "MYID"])
            info = connection.calls([["INFO", "server"]])[0]
            found = re.search(r"uptime_in_seconds:(\d+)", info if isinstance(info, str) else "")
            self.uptime = int(found.group(1)) if found else float("inf")
            masters = [pairs(m) for m in connection.checked(["SENTINEL", "MASTERS"])]
            self.groups = {m["name"]: self.group(connection, m) for m in masters}
        finally:
            connection.close()

    @staticmethod
    def group(connection, fields):
        """The group of a monitored master."""
        name = fields["name"]
        master, replicas, sentinels, topology = connection.calls([
            ["SENTINEL", "GET-MASTER-ADDR-BY-NAME", name], ["SENTINEL", "SLAVES", name],
            ["SENTINEL", "SENTINELS", name], ["SENTINEL", "TOPOLOGY", glob(name)]])
        for reply in (master, replicas, sentinels):
            if isinstance(reply, Refused):
                raise reply
        # Stock sentinels do not have this command.
        known = topology if isinstance(topology, list) else [topology]
        texts = [json.loads(text) for text in known if isinstance(text, str)]
        return Group(fields, master, [pairs(r) for r in replicas], [pairs(s) for s in sentinels],
                     texts[0] if texts else {})

    def merged(self, name):
        """An attribute of all groups as one dictionary."""
        found = {}
        for group in self.groups.values():
            found.update(getattr(group, name))
        return found


def pairs(flat):
    """A flat array of names and values as a dictionary."""
    return dict(zip(flat[::2], flat[1::2]))


def glob(name):
    """A pattern that matches only this name."""
    return "".join("\\" + char if char in "*?[]\\" else char for char in name)


def status(fields):
    """`up` if the instance answers, `down` if it is declared down, otherwise `unsure`."""
    flags = fields["flags"].split(",")
    if "s_down" in flags:
        return "down"
    silent = int(fields.get("last-ok-ping-reply", 0)) > ANSWERED_MS
    unknown = fields.get("info-refresh") == "0" or fields.get("role-reported-time") is None
    if "disconnected" in flags or silent or ("sentinel" not in flags and unknown):
        return "unsure"
    return "up"


def is_sentinel(address, settings):
    """Whether a sentinel answers there."""
    try:
        connection = Connection(address, settings)
        try:
            connection.checked(["SENTINEL", "MYID"])
        finally:
            connection.close()
    except Refused as refused:
        # Other ports of a sentinel, such as that of its metrics, speak HTTP.
        return refused.args[0].startswith(("NOAUTH", "NOPERM", "WRONGPASS"))
    except (OSError, ValueError):
        return False
    return True
