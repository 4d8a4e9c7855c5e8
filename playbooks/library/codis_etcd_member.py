#!/usr/bin/python3
"""Changes the list of members of an etcd cluster."""

from __future__ import annotations

from urllib.parse import urlsplit

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.codis import SECRET, take_secrets
from ansible.module_utils.codis_coordinator import CoordinatorError, Etcd, fault

DOCUMENTATION = r"""
module: codis_etcd_member
short_description: Replace a member of an etcd cluster, or change its peer URL
description:
  - A member that lost its data, or has another address, cannot return under its old id. C(replace) removes
    the old member and announces the new one, which must then start with the state C(existing).
    A member that answers is left alone.
  - The other members try each peer URL of a member in turn. So its peer port can change to TLS or back at
    any time between C(add_url) and C(set_url).
options:
  etcd:
    description: IP address of the live member on this host.
    type: str
    required: true
  auth:
    description: C(user:password), if etcd requires a login.
    type: str
    default: ""
  step:
    description: C(add_url) and C(set_url) change the member on this host.
    type: str
    choices: [replace, add_url, set_url]
    default: replace
  name:
    description: Name of the member to replace.
    type: str
  peer:
    description: The URL by which the other members reach it. C(replace) takes C(host:port), and uses the scheme of the live member.
    type: str
    required: true
"""

EXAMPLES = r"""
- codis_etcd_member: {etcd: 10.0.10.21, name: codis01, peer: "10.0.10.20:2380"}
- codis_etcd_member: {etcd: 10.0.10.21, step: add_url, peer: "https://10.0.10.21:2380"}
"""

RETURN = r""" # """


def replace(etcd: Etcd, name: str, peer: str, dry_run: bool) -> dict[str, bool]:
    listed = etcd.call("list", {})
    members = listed["members"]
    old = [
        member
        for member in members
        if member.get("name") == name or peer in [urlsplit(url).netloc for url in member.get("peerURLs", [])]
    ]
    if any(not fault("etcd", urlsplit(url).hostname) for member in old for url in member.get("clientURLs", [])):
        return {"changed": False}
    own = next(member for member in members if member["ID"] == listed["header"]["member_id"])
    peer = f"{urlsplit(own['peerURLs'][0]).scheme}://{peer}"
    # One that was announced by a run that failed has no name yet, and can start as it is.
    if [member for member in old if member.get("peerURLs") == [peer] and not member.get("name")]:
        return {"changed": False, "joins": True}
    if not dry_run:
        for member in old:
            etcd.call("remove", {"ID": member["ID"]})
        etcd.call("add", {"peerURLs": [peer]})
    return {"changed": True, "joins": True}


def main() -> None:
    words = {"type": "str", "required": True}
    module = AnsibleModule(
        argument_spec={
            "etcd": words,
            "auth": SECRET,
            "step": {"type": "str", "choices": ["replace", "add_url", "set_url"], "default": "replace"},
            "name": {"type": "str"},
            "peer": words,
        },
        required_if=[("step", "replace", ["name"])],
        supports_check_mode=True,
    )
    etcd = Etcd(module.params["etcd"], take_secrets(module)["auth"])
    step, peer = module.params["step"], module.params["peer"]
    try:
        if step == "replace":
            module.exit_json(**replace(etcd, module.params["name"], peer, module.check_mode))
        module.exit_json(changed=etcd.announce(peer, step == "set_url", module.check_mode))
    except CoordinatorError as error:
        module.fail_json(msg=str(error))


if __name__ == "__main__":
    main()
