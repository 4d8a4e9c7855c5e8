"""Renders the templates once for all tests without hosts."""

import functools
import json
import os
import shutil
import tempfile
from pathlib import Path

import yaml
from local import PLAYBOOKS, run

AWKWARD = 'a "b\\n #$c \N{KEY}'


@functools.cache
def rendered_files() -> dict[str, str]:
    """Returns the files of a new host by their roles, and variants of them."""
    with tempfile.TemporaryDirectory() as folder:
        return render(Path(folder))


def render(folder: Path) -> dict[str, str]:
    for name in ("roles", "filter_plugins", "group_vars", "ansible.cfg"):
        (folder / name).symlink_to(PLAYBOOKS / name)
    (folder / "inventory/group_vars").mkdir(parents=True)
    shutil.copy(PLAYBOOKS / "inventory/hosts.yml", folder / "inventory")
    (folder / "inventory/group_vars/all.yml").write_text(yaml.safe_dump({
        "codis_product": "own",
        "codis_product_auth": AWKWARD,
        "codis_sentinel_auth": AWKWARD,
        "codis_session_auth": 123456,
        "codis_coordinator_auth": "user:a b",
        "codis_server_settings": {"save": ["9 1", "3 5"], "logfile": "", "MaxMemory": "1gb", "shutdown-timeout": None,
                                  "activerehashing": True},
        "codis_proxy_settings": {"ha_cache": None},
        "codis_dashboard_settings": {"ha_replace_after": "30m"},
    }))
    files = {"server": "server.conf", "proxy": "proxy.toml", "dashboard": "dashboard.toml",
             "fe": "defaults", "sentinel": "alerts.conf"}
    rendered = {role: f"{{{{ lookup('template', 'roles/{role}/templates/{name}.j2') }}}}" for role, name in files.items()}
    rendered["new server"] = rendered["server"].replace("')", "', template_vars=dict(server_lazy=dict(rc=0)))")
    names = "', template_vars=dict(codis_proxy_sentinel_masters=['a', 'b'], codis_proxy_sentinel_auth=7))"
    rendered["sentinel port"] = rendered["proxy"].replace("')", names)
    for role, check, setting in (
        ("proxy", "proxy_keeps_limit", "proxy_max_clients=5, session_resp3=false"),
        ("dashboard", "dashboard_keeps_timeout", "sentinel_failover_timeout='2m', ha_min_sync=1"),
    ):
        rendered[f"old {role}"] = rendered[role].replace("')", f"', template_vars=dict({check}=dict(rc=0)))")
        own = f"', template_vars=dict(codis_{role}_settings=dict({setting})))"
        rendered[f"own {role}"] = rendered[role].replace("')", own)
    (folder / "play.yml").write_text(yaml.safe_dump([{
        "hosts": "codis01", "connection": "local", "roles": ["codis"], "vars": {"server_port": 6379},
        "vars_files": ["roles/server/vars/main.yml"],
        "tasks": [{"debug": {"msg": rendered}}],
    }]))
    environment = os.environ | {"ANSIBLE_CALLBACK_RESULT_FORMAT": "json"}
    output = run("ansible-playbook", "play.yml", cwd=folder, env=environment)
    return json.JSONDecoder().raw_decode(output.partition("[codis01] => ")[2])[0]["msg"]
