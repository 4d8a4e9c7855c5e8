"""A product as operators run it: without a checkout, with host names, sudo and awkward passwords."""

import json
import os
import shlex
import shutil
import subprocess

import hosts
from hosts import ADDRESS, PACKAGES, PLAYBOOKS, Failed, expect, playbook, ssh

HOSTS = ("codis01", "codis02", "codis03")
PROXIES = [f"{ADDRESS[host]}:19000" for host in ("codis01", "codis03")]
# The folder of the operator, with ansible.cfg, the inventory and the packages.
HOME = hosts.POWER.parent / "operator"
SHARE = hosts.POWER.parent / "usr/share/codis"
INVENTORY = HOME / "inventory"
VARIABLES = INVENTORY / "group_vars/all.yml"
BACKUPS = HOME / "codis-backup/own"
# Each password has it, so that one search finds them in any quoting.
SECRET = "s3cr3t"


def password(name):
    return f'{name} "{SECRET}\\n #$HOME %s é'


def variables():
    return json.loads(VARIABLES.read_text())


def set_variables(**values):
    VARIABLES.write_text(json.dumps(variables() | values))


def play(name, *arguments, **options):
    output = []
    changed = playbook(SHARE / "playbooks" / name, "--diff", *arguments, version=None, output=output, folder=HOME, **options)
    expect("a password in the output", False, SECRET in output[0])
    return changed


def refused(reason, name, *arguments):
    try:
        play(name, *arguments)
    except Failed as error:
        if reason not in " ".join(str(error).split()):
            raise
    else:
        raise Failed(f"{name} succeeded, instead of: {reason}")


def admin(arguments):
    return json.loads(ssh("codis03", f"codis-admin --output=json {arguments}"))


def processes():
    return [ssh(host, "systemctl show -p MainPID 'codis-*' | sort; md5sum /etc/codis/*.*") for host in HOSTS]


def expect_clean(load):
    expect("errors of clients", [], load.errors[:5])
    expect("lost writes", [], load.lost()[:5])
    return f"{load.count()} writes without an error, paused for {load.longest_pause() * 1000:.0f} ms at most"


def redis_cli():
    """Returns the command for servers and sentinels, with the host's certificate if they use TLS."""
    files = "--cacert /etc/codis/tls/ca.pem --cert /etc/codis/tls/host.pem --key /etc/codis/tls/host.pem"
    return f"redis-cli --tls {files}" if variables().get("codis_tls") else "redis-cli"


def redis(address, command):
    """Runs a command on a server."""
    host, port = address.split(":")
    login = shlex.quote(variables()["codis_product_auth"])
    return ssh("codis01", f"REDISCLI_AUTH={login} {redis_cli()} -h {host} -p {port} {command}")


def masters():
    return [line["server"] for line in admin("--group-status") if line["index"] == 0]


def slots_move():
    return any(slot["action"].get("state") for slot in admin("stats")["slots"])


def use_packages(version):
    (HOME / "packages").unlink(missing_ok=True)
    (HOME / "packages").symlink_to(PACKAGES / version)


def expect_refused_passwords(old):
    for name, port in (("product", 6379), ("product", 6380), ("sentinel", 26379)):
        login = old[f"codis_{name}_auth"]
        if login != variables()[f"codis_{name}_auth"]:
            for host in HOSTS[:2]:
                answer = ssh(host, f"{redis_cli()} -p {port} auth {shlex.quote(login)}", check=False)
                expect(f"the old password at {host}:{port}", "WRONGPASS", answer[:9])


def no_secrets():
    """no password is in a journal, or in a file that all can read"""
    for host in HOSTS:
        expect("the journal", "", ssh(host, f"journalctl | grep {SECRET} | head -n 3"))
        folders = "/etc/codis /etc/default /etc/environment /etc/systemd"
        readable = f"find {folders} -type f -perm -o=r -exec grep -l {SECRET} {{}} +"
        expect("readable files", "", ssh(host, readable, check=False))


def prepare(members, **values):
    """Writes the operator's files, and mounts the playbooks read-only, as the package codis-tools lays them out."""
    for name in ("playbooks", "conf"):
        (SHARE / name).mkdir(parents=True)
        subprocess.run(["mount", "--bind", "--read-only", PLAYBOOKS.parent / name, SHARE / name], check=True)
    VARIABLES.parent.mkdir(parents=True)
    shutil.copy(PLAYBOOKS / "ansible.cfg", HOME)
    (INVENTORY / "hosts").write_text("".join(
        f"[{group}]\n" + "".join(f"codis0{n} ansible_host=codis0{n}\n" for n in numbers)
        for group, numbers in members.items()
    ))
    passwords = {f"codis_{name}_auth": password(name) for name in ("product", "session", "admin", "sentinel")}
    VARIABLES.write_text(json.dumps({"codis_product": "own", "ansible_user": "deploy", **passwords, **values}))


def set_environment():
    os.environ["CODIS_SESSION_AUTH"] = variables()["codis_session_auth"] if VARIABLES.exists() else password("session")
    os.environ |= {"ANSIBLE_BECOME": "true", "HOME": str(HOME)}
