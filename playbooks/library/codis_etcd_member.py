#!/usr/bin/python3
"""Replaces the member of an etcd cluster that lost its data."""

import json
import urllib.error
import urllib.request

from ansible.module_utils.basic import AnsibleModule

DOCUMENTATION = r"""
module: codis_etcd_member
short_description: Replace a member of an etcd cluster
description:
  - A member that lost its data, or has another address, cannot return under its old id. This removes
    the old member and announces the new one, which must then start with the state C(existing).
  - A member that answers is left alone.
options:
  etcd:
    description: Address of a live member.
    type: str
    required: true
  name:
    description: Name of the member.
    type: str
    required: true
  peer:
    description: The URL by which the other members reach it.
    type: str
    required: true
"""

EXAMPLES = r"""
- codis_etcd_member: {etcd: "10.0.10.21:2379", name: codis01, peer: "http://10.0.10.20:2380"}
"""

RETURN = r""" # """

TIMEOUT_SECONDS = 10


class Etcd:
    """The HTTP interface of etcd 3.4 and newer."""

    def __init__(self, module):
        self.module = module

    def call(self, what, arguments):
        request = urllib.request.Request(
            f"http://{self.module.params['etcd']}/v3/cluster/member/{what}",
            json.dumps(arguments).encode(),
        )
        try:
            with urllib.request.urlopen(request, timeout=TIMEOUT_SECONDS) as answer:
                return json.load(answer)
        except urllib.error.HTTPError as error:
            reason = error.read().decode(errors="replace").strip()
        except (OSError, ValueError) as error:
            reason = str(error)
        return self.module.fail_json(msg=f"etcd at {self.module.params['etcd']}: {what}: {reason}")


def answers(member):
    """Whether a member is alive and has its data."""
    for url in member.get("clientURLs", []):
        try:
            with urllib.request.urlopen(f"{url}/health", timeout=2) as answer:
                return json.load(answer).get("health") == "true"
        except (OSError, ValueError):
            continue
    return False


def main():
    words = {"type": "str", "required": True}
    module = AnsibleModule(
        argument_spec={"etcd": words, "name": words, "peer": words}, supports_check_mode=True
    )
    peer = module.params["peer"]
    etcd = Etcd(module)
    members = etcd.call("list", {})["members"]
    old = [
        member
        for member in members
        if member.get("name") == module.params["name"] or peer in member.get("peerURLs", [])
    ]
    if any(answers(member) for member in old):
        module.exit_json(changed=False)
    # One that was announced by a run that failed has no name yet, and can start as it is.
    if [member for member in old if member.get("peerURLs") == [peer] and not member.get("name")]:
        module.exit_json(changed=False, joins=True)
    if not module.check_mode:
        for member in old:
            etcd.call("remove", {"ID": member["ID"]})
        etcd.call("add", {"peerURLs": [peer]})
    module.exit_json(changed=True, joins=True)


if __name__ == "__main__":
    main()
