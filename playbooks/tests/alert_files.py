"""The files of codis-alert, as editors save them. `without_hosts.py` runs these tests."""

import os
import subprocess
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from local import ROOT, import_file

SCRIPTS = ROOT / "conf/scripts"
TEXT = "mail_to = ana@example.com\nmail_from = café@example.com\n"
WIDE = ("utf-16", "utf-16-le", "utf-16-be")


class AlertFiles(unittest.TestCase):
    def setUp(self) -> None:
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.settings, self.password = folder / "alerts.conf", folder / "password"
        self.settings.write_text(TEXT, encoding="utf-8")
        self.password.write_text("secret")
        variables = {"CODIS_ALERTS_CONF": str(self.settings), "CODIS_SENTINEL_AUTH_FILE": str(self.password)}
        self.enterContext(mock.patch.dict(os.environ, variables, clear=True))

    def expect_refusal(self, message: str) -> None:
        done = subprocess.run([SCRIPTS / "codis-alert", "--check"], capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, 2)
        self.assertIn(f"{message}: save it as UTF-8", done.stderr)

    def test_a_byte_order_mark_and_crlf_are_read(self) -> None:
        load = import_file(SCRIPTS / "alert_settings.py").load
        for encoding, end in (("utf-8", "\n"), ("utf-8", "\r\n"), ("utf-8-sig", "\n"), ("utf-8-sig", "\r\n")):
            with self.subTest(encoding=encoding, end=end):
                self.settings.write_text(TEXT, encoding=encoding, newline=end)
                self.password.write_text("pä ß\n", encoding=encoding, newline=end)
                settings, problems = load(self.settings)
                found = [settings[key] for key in ("mail_to", "mail_from", "sentinel_password")]
                self.assertEqual((found, problems), (["ana@example.com", "café@example.com", "pä ß"], []))

    def test_other_encodings_of_the_settings_are_refused(self) -> None:
        for encoding in WIDE:
            with self.subTest(encoding):
                self.settings.write_text(TEXT.partition("\n")[0], encoding=encoding)
                self.expect_refusal(f"{self.settings} has null bytes, so it is in UTF-16 or damaged")
        for mark in (b"", b"\xef\xbb\xbf"):
            self.settings.write_bytes(mark + TEXT.encode("cp1252"))
            self.expect_refusal(f"{self.settings} is not valid UTF-8 in line 2")

    def test_certificates_in_utf_16_are_refused(self) -> None:
        authorities = self.settings.with_name("ca.pem")
        self.settings.write_text(f"{TEXT}\nca_file = {authorities}\n", encoding="utf-8")
        for encoding in WIDE:
            with self.subTest(encoding):
                authorities.write_text("-----BEGIN CERTIFICATE-----\n", encoding=encoding)
                self.expect_refusal("ca_file is in UTF-16 or no text")

    def test_other_encodings_of_the_password_are_refused(self) -> None:
        for encoding in WIDE:
            with self.subTest(encoding):
                self.password.write_text("secret", encoding=encoding)
                self.expect_refusal("CODIS_SENTINEL_AUTH_FILE has null bytes, so it is in UTF-16 or damaged")
        self.password.write_text("pä", encoding="cp1252")
        self.expect_refusal("CODIS_SENTINEL_AUTH_FILE is not valid UTF-8 in line 1")
