"""Runs scripts/licenses on a small workspace."""

import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PROGRAMS = ("admin", "chaos", "dashboard", "fe", "ha", "proxy", "sentinel", "server")


class Notices(unittest.TestCase):
    def setUp(self) -> None:
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="my notices.")))
        self.write("Cargo.toml", '[workspace]\nresolver = "3"\nmembers = ["codis-*"]\n')
        shutil.copytree(ROOT / "packages/licenses", self.root / "packages/licenses")
        self.write("scripts/licenses", (ROOT / "scripts/licenses").read_text())
        for name in PROGRAMS:
            self.crate(f"codis-{name}", '[dependencies]\nlinked.path = "../linked"\n'
                       '[dev-dependencies]\ntested.path = "../tested"')
        self.crate("tested", "")

    def write(self, name: str, text: str) -> None:
        (self.root / name).parent.mkdir(parents=True, exist_ok=True)
        (self.root / name).write_text(text)

    def crate(self, name: str, rest: str) -> None:
        self.write(f"{name}/Cargo.toml", f'[package]\nname = "{name}"\nversion = "1.0.0"\nedition = "2024"\n{rest}\n')
        self.write(f"{name}/src/lib.rs", "")

    def notices(self, licence: str, *arguments: str) -> subprocess.CompletedProcess[str]:
        self.crate("linked", f'license = "{licence}"' if licence else "")
        subprocess.run(["cargo", "generate-lockfile", "--offline", "--quiet"], cwd=self.root, check=True)
        command = ["bash", "scripts/licenses", *arguments]
        return subprocess.run(command, cwd=self.root, capture_output=True, text=True, check=False)

    def test_each_text_of_a_linked_crate_appears_once(self) -> None:
        for name, text in (("LICENSE", "own terms"), ("COPYING", "own terms"), ("c/NOTICE.md", "bundled terms")):
            self.write(f"linked/{name}", text)
        printed = self.notices("Zlib").stdout
        self.assertEqual([printed.count(text) for text in ("own terms", "bundled terms", "tested")], [1, 1, 0])

    def test_a_crate_without_a_file_gets_the_standard_text(self) -> None:
        self.assertRegex(self.notices("Apache-2.0").stdout, r"linked v1.0.0 .*\n=+\s+Apache License")

    def test_a_crate_without_a_licence_or_its_text_is_refused(self) -> None:
        for licence, why in (("", "declares no licence"), ("Zlib", "has no licence file")):
            done = self.notices(licence)
            self.assertEqual((done.returncode, done.stdout), (1, ""))
            self.assertIn(f"linked v1.0.0 {why}", done.stderr)

    def test_the_notices_of_a_build_are_used_unless_it_failed(self) -> None:
        self.write("built/THIRD-PARTY-LICENSES", "")
        self.assertEqual(self.notices("", "built").returncode, 1)
        self.write("built/THIRD-PARTY-LICENSES", "of the build")
        self.assertEqual(self.notices("", "built").stdout, "of the build")


if __name__ == "__main__":
    unittest.main()
