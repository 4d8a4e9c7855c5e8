"""What the tests without hosts share."""

import importlib.util
import subprocess
import sys
from pathlib import Path
from types import ModuleType
from typing import Any
from unittest import mock

PLAYBOOKS = Path(__file__).resolve().parent.parent
ROOT = PLAYBOOKS.parent


def run(*command: Any, **options: Any) -> str:
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False, **options)
    if done.returncode:
        raise AssertionError(done.stdout + done.stderr)
    return done.stdout


def import_file(path: Path, name: str = "") -> ModuleType:
    specification = importlib.util.spec_from_file_location(name or path.stem, path)
    module = importlib.util.module_from_spec(specification)
    specification.loader.exec_module(module)
    return module


def load_module(name: str, folder: str = "library") -> tuple[dict[str, Any], ModuleType]:
    """Returns the functions of a module, and its module_utils."""
    shared = import_file(PLAYBOOKS / "module_utils/codis.py")
    with mock.patch.dict(sys.modules, {"ansible.module_utils.basic": mock.Mock(), "ansible.module_utils.codis": shared}):
        return vars(import_file(PLAYBOOKS / folder / f"{name}.py", f"ansible.{folder}.{name}")), shared
