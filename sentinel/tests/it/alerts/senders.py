"""The senders of the alert hook, against receivers on loopback.

Run by a test of this directory, with the folder of the hook as first argument.
"""

import collections
import http.server
import importlib
import json
import socket
import socketserver
import ssl
import subprocess
import sys
import tempfile
import threading
import time
import unittest
import unittest.mock
import urllib.request
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, sys.argv.pop(1))
senders = importlib.import_module("alert_senders")


def settings(**values):
    return collections.defaultdict(str, values)


def item(status, at):
    return {"key": "master/g", "status": status, "severity": "critical", "group": "g",
            "alert": "CodisMasterDown", "server": "", "text": "down", "since": at - 1, "time": at}


class Case(unittest.TestCase):
    def serve(self, server):
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        return server.server_address[1]

    def folder(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        return Path(folder.name)


class Alertmanager(Case):
    def start(self):
        with socket.socket() as free:
            free.bind(("127.0.0.1", 0))
            address = f"127.0.0.1:{free.getsockname()[1]}"
        folder = self.folder()
        (folder / "am.yml").write_text("route: {receiver: none}\nreceivers: [{name: none}]\n")
        process = subprocess.Popen(
            ["prometheus-alertmanager", f"--config.file={folder}/am.yml", f"--storage.path={folder}",
             f"--web.listen-address={address}", "--cluster.listen-address="],
            stderr=subprocess.DEVNULL)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        for _ in range(600):
            try:
                self.open_alerts(f"http://{address}")
                return f"http://{address}"
            except OSError:
                time.sleep(0.1)
        self.fail("Alertmanager does not answer")

    def open_alerts(self, url):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"{url}/api/v2/alerts") as answer:
            return json.load(answer)

    def test_an_alert_ends_when_our_clock_is_ahead(self):
        url = self.start()
        for status, count in (("problem", 1), ("end", 0)):
            now = time.time() + 300
            senders.alertmanager(settings(), f"alertmanager {url}", [item(status, now)], now)
            self.assertEqual(len(self.open_alerts(url)), count)


class Smtp(socketserver.StreamRequestHandler):
    """Answers each recipient with the code that is its local part."""

    def handle(self):
        self.wfile.write(b"220 ready\r\n")
        for line in self.rfile:
            code = line[9:12] if line.lower().startswith(b"rcpt") else b"250"
            if line.lower().startswith(b"data"):
                self.wfile.write(b"354 go\r\n")
                self.server.mails.append(b"".join(iter(self.rfile.readline, b".\r\n")).decode())
            self.wfile.write((b"221" if line.lower().startswith(b"quit") else code) + b" said\r\n")


class Mail(Case):
    def test_one_refused_recipient_is_a_failure_and_the_repetition_has_the_same_id(self):
        server = socketserver.TCPServer(("127.0.0.1", 0), Smtp)
        server.mails = []
        address = f"127.0.0.1:{self.serve(server)}"
        for code, again in ((450, True), (550, False)):
            to = f"250@example.com, {code}@example.com"
            with self.assertRaisesRegex(senders.Failed, f"{code}@example.com") as caught:
                senders.mail(settings(mail_to=to, mail_smtp=address, mail_from="a@example.com",
                                      mail_smtp_security="none"),
                             "mail", [item("problem", 5)], 5)
            self.assertEqual(caught.exception.again, again)
        ids = [mail.split("Message-ID:")[1].split()[0] for mail in server.mails]
        self.assertEqual(ids, [ids[0]] * 2)


class Accept(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(200)
        self.end_headers()


class PrivateAuthority(Case):
    def test_one_without_key_usage_is_trusted_where_python_is_strict(self):
        folder = self.folder()
        (folder / "empty.cnf").write_text("[req]\ndistinguished_name=dn\n[dn]\n")
        new = "openssl req -config empty.cnf -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256"
        for rest in ("-subj /CN=ca -keyout ca.key -out ca.pem -addext basicConstraints=CA:TRUE",
                     "-subj /CN=hook -keyout own.key -out own.pem -CA ca.pem -CAkey ca.key"
                     " -addext subjectAltName=IP:127.0.0.1"):
            subprocess.run(f"{new} {rest}".split(), cwd=folder, check=True, capture_output=True)
        own = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        own.load_cert_chain(folder / "own.pem", folder / "own.key")
        server = http.server.HTTPServer(("127.0.0.1", 0), Accept)
        server.socket = own.wrap_socket(server.socket, server_side=True)
        url = f"https://127.0.0.1:{self.serve(server)}/"
        create = ssl.create_default_context

        def create_strict(**arguments):
            context = create(**arguments)
            context.verify_flags |= ssl.VERIFY_X509_STRICT
            return context

        # That is the default of Python 3.13.
        with unittest.mock.patch("ssl.create_default_context", create_strict):
            senders.post(settings(ca_file=str(folder / "ca.pem")), url, {})
            with self.assertRaisesRegex(senders.Failed, "CERTIFICATE_VERIFY_FAILED"):
                senders.post(settings(), url, {})


unittest.main()
