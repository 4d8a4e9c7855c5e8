#!/usr/bin/python3
"""Issues and checks the certificate of a host, on the machine that runs Ansible."""

from __future__ import annotations

import fcntl
import ipaddress
import os
import re
import subprocess
import tempfile
import time
from pathlib import Path
from typing import Any

from ansible.module_utils.basic import AnsibleModule
from ansible.module_utils.codis import SECRET, CodisError, take_secrets

DOCUMENTATION = r"""
module: codis_certificate
short_description: Issues and checks the certificate of a host, on the machine that runs Ansible
description:
  - C(issue) writes C(hosts/HOST.pem) in the folder, unless that file is still good. It creates the CA if the folder
    has none and no host uses one.
  - C(check) fails unless all programs would accept the certificate, also while some hosts still have the old files.
options:
  step: {description: What to do., type: str, choices: [issue, check], required: true}
  host: {description: The name of the host., type: str, required: true}
  names: {description: The names and addresses that the certificate needs., type: list, elements: str, required: true}
  folder: {description: The folder of the CA., type: path}
  days: {description: How long a new certificate is valid., type: int, default: 365}
  renew_days: {description: Renew or warn this long before the end., type: int, required: true}
  ca: {description: The certificates of the CAs., type: str}
  pem: {description: The key and the certificate chain., type: str, default: ''}
  installed_cas: {description: The CA files that hosts use now., type: list, elements: str, default: []}
  installed: {description: The certificate chain that this host uses now., type: str, default: ''}
"""

DAY = 24 * 3600
CA_DAYS = 20 * 365
CONFIGURATION = """
[req]
distinguished_name = any
[ca]
default_ca = own
[own]
database = index
serial = serial
new_certs_dir = .
default_md = sha256
policy = any
[any]
commonName = supplied
[extensions]
subjectKeyIdentifier = hash
"""
CA_EXTENSIONS = "basicConstraints = critical, CA:true, pathlen:0\nkeyUsage = critical, keyCertSign\n"
HOST_EXTENSIONS = """basicConstraints = critical, CA:false
keyUsage = critical, digitalSignature
extendedKeyUsage = serverAuth, clientAuth
authorityKeyIdentifier = keyid
"""
ROTATION = (
    "To replace a CA without an outage, run site.yml first with both CAs in codis_tls_ca_file, then with the new "
    "certificates, and then without the old CA"
)


def run(*arguments: str | Path, text: str = "", folder: str | None = None) -> subprocess.CompletedProcess[str]:
    try:
        return subprocess.run(["openssl", *arguments], input=text, cwd=folder, capture_output=True, text=True, check=False)
    except FileNotFoundError:
        raise CodisError("openssl is missing: install it on this machine") from None


def openssl(*arguments: str | Path, text: str = "", folder: str | None = None) -> str:
    done = run(*arguments, text=text, folder=folder)
    if done.returncode:
        raise CodisError(f"openssl {arguments[0]} failed: {done.stderr.strip()}")
    return done.stdout


def is_ip(name: str) -> bool:
    try:
        ipaddress.ip_address(name)
    except ValueError:
        return False
    return True


def rejection(ca: str, chain: str, *options: str) -> str:
    """Returns why the CAs do not vouch for the first certificate of a chain, or nothing if they do."""
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "ca").write_text(ca)
        Path(folder, "chain").write_text(chain[chain.find("-----BEGIN CERTIFICATE") :])
        done = run("verify", "-trusted", "ca", "-untrusted", "chain", *options, "chain", folder=folder)
    reasons = re.findall(r"depth lookup: *(.*)", done.stdout + done.stderr)
    return (", ".join(reasons) or "it cannot be read") if done.returncode else ""


def expires_within(pem: str, days: int) -> bool:
    return run("x509", "-noout", "-checkend", str(days * DAY), text=pem).returncode != 0


def find_fault(ca: str, pem: str, names: list[str]) -> str:
    """Returns why a program would reject the certificate, or nothing."""
    if reason := rejection(ca, pem, "-auth_level", "2"):
        return f"it is not valid under the CA ({reason}). Use a current one of that CA, followed by any intermediate CAs"
    if openssl("x509", "-noout", "-pubkey", text=pem) != openssl("pkey", "-pubout", text=pem):
        return "it does not belong to the key. Correct codis_tls_key_file"
    about = openssl("x509", "-noout", "-text", text=pem)
    for name in names:
        # OpenSSL falls back to the common name, which other libraries ignore.
        if rejection(ca, pem, "-verify_ip" if is_ip(name) else "-verify_hostname", name) or not (is_ip(name) or "DNS:" in about):
            return f"it is not valid for {name}. Add that to its subject alternative names"
    if "CA:TRUE" in about or any(rejection(ca, pem, "-purpose", it) for it in ("sslserver", "sslclient")):
        return "it is not for both servers and clients. It needs the extended key usages serverAuth and clientAuth, and CA:false"
    if re.search(r"ASN1 OID: (?!prime256v1|secp384r1)", about):
        return "its curve is not supported. Use P-256, P-384 or RSA"
    return ""


def sign(name: str, extensions: str, days: int, folder: Path | None) -> tuple[str, str]:
    """Returns a new key and its certificate, signed by the CA of the folder, or else by itself."""
    key = openssl("genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256")
    # Valid since yesterday, for hosts whose clocks are behind.
    start, end = (time.strftime("%Y%m%d%H%M%SZ", time.gmtime(time.time() + it * DAY)) for it in (-1, days))
    signer = ["-cert", f"{folder}/ca.pem", "-keyfile", f"{folder}/ca.key"] if folder else ["-selfsign", "-keyfile", "key"]
    with tempfile.TemporaryDirectory() as work:
        files = {"key": key, "index": "", "serial": f"01{os.urandom(16).hex()}\n", "conf": CONFIGURATION + extensions}
        for file, text in files.items():
            Path(work, file).write_text(text)
        subject = "/CN=" + re.sub(r"[^\w .-]", "-", name, flags=re.ASCII)[:64]
        openssl("req", "-new", "-config", "conf", "-key", "key", "-subj", subject, "-out", "request", folder=work)
        options = ["-batch", "-notext", "-config", "conf", "-extensions", "extensions", "-in", "request"]
        return key, openssl("ca", *options, *signer, "-startdate", start, "-enddate", end, folder=work)


def write(file: Path, text: str, mode: int) -> None:
    with tempfile.NamedTemporaryFile("w", dir=file.parent, delete=False) as new:
        new.write(text)
        new.flush()
        os.fchmod(new.fileno(), mode)
        os.fsync(new.fileno())
    Path(new.name).replace(file)


def create_ca(folder: Path) -> None:
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    # The tasks of all hosts run at once.
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        if not (folder / "ca.pem").exists():
            key, certificate = sign(f"Codis CA {os.urandom(4).hex()} of {folder.name}", CA_EXTENSIONS, CA_DAYS, None)
            write(folder / "ca.key", key, 0o600)
            write(folder / "ca.pem", certificate, 0o644)
    finally:
        os.close(descriptor)


def issue(options: dict[str, Any], is_check: bool) -> bool:
    """Returns true if the host needed a new certificate."""
    folder = Path(options["folder"])
    ca, file = folder / "ca.pem", folder / "hosts" / f"{options['host']}.pem"
    if not (ca.exists() and (folder / "ca.key").exists()) and options["installed_cas"]:
        raise CodisError(
            f"the hosts use a CA, but {folder} lacks ca.pem or ca.key. Restore that folder, or set codis_tls_folder. "
            "If it is lost, run site.yml with codis_tls: false, delete what is left of it, and switch TLS on again"
        )
    # The name in the inventory need not be a host name.
    names = [it for it in dict.fromkeys(options["names"]) if it != options["host"] or re.fullmatch(r"[\w.:-]+", it)]
    if wrong := [name for name in names if not re.fullmatch(r"(\*\.)?[\w.:-]+", name, re.ASCII)]:
        raise CodisError(f"{wrong[0]!r} is no host name or IP address. Correct codis_tls_names")
    wanted = ", ".join(f"IP:{name}" if is_ip(name) else f"DNS:{name}" for name in names)
    if ca.exists() and file.exists():
        pem = file.read_text()
        has_names = pem.startswith(f"# {wanted}\n")
        if has_names and not expires_within(pem, options["renew_days"]) and not rejection(ca.read_text(), pem):
            return False
    if not is_check:
        create_ca(folder)
        file.parent.mkdir(mode=0o700, exist_ok=True)
        key, certificate = sign(options["host"], f"{HOST_EXTENSIONS}subjectAltName = {wanted}\n", options["days"], folder)
        write(file, f"# {wanted}\n{key}{certificate}", 0o600)
    return True


def check(options: dict[str, Any], pem: str) -> None:
    if fault := find_fault(options["ca"], pem, options["names"]):
        raise CodisError(fault)
    if any(rejection(ca, pem, "-no_check_time") for ca in options["installed_cas"]):
        raise CodisError(f"the hosts do not trust its CA. Check codis_tls_folder or codis_tls_ca_file. {ROTATION}")
    if options["installed"] and rejection(options["ca"], options["installed"], "-no_check_time"):
        raise CodisError(f"the host still uses a certificate of a CA that would be removed. {ROTATION}")


def main() -> None:
    module = AnsibleModule(
        argument_spec={
            "step": {"type": "str", "choices": ["issue", "check"], "required": True},
            "host": {"type": "str", "required": True},
            "names": {"type": "list", "elements": "str", "required": True},
            "folder": {"type": "path"},
            "days": {"type": "int", "default": 365},
            "renew_days": {"type": "int", "required": True},
            "ca": {"type": "str"},
            "pem": SECRET,
            "installed_cas": {"type": "list", "elements": "str", "default": []},
            "installed": {"type": "str", "default": ""},
        },
        supports_check_mode=True,
    )
    pem, options = take_secrets(module)["pem"], module.params
    try:
        if options["step"] == "issue":
            module.exit_json(changed=issue(options, module.check_mode))
        check(options, pem)
        if expires_within(pem, options["renew_days"]):
            module.warn(f"The certificate of {options['host']} expires within {options['renew_days']} days.")
    except (CodisError, OSError) as error:
        module.fail_json(msg=f"No host was changed. Certificate of {options['host']}: {error}.")
    module.exit_json(changed=False)


if __name__ == "__main__":
    main()
