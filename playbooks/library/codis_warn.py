#!/usr/bin/python3
"""Prints warnings, for which Ansible has no module."""

from __future__ import annotations

from ansible.module_utils.basic import AnsibleModule

DOCUMENTATION = r"""
module: codis_warn
short_description: Warnings that do not fail a play
description: Ansible prints each text once in a run, even if several hosts report it.
options:
  texts: {description: The warnings., type: list, elements: str, required: true}
"""


def main() -> None:
    module = AnsibleModule(
        argument_spec={"texts": {"type": "list", "elements": "str", "required": True}}, supports_check_mode=True
    )
    for text in module.params["texts"]:
        module.warn(text)
    module.exit_json(changed=False)


if __name__ == "__main__":
    main()
