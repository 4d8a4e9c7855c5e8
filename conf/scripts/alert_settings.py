"""Reads the settings of the alert hook.

A line is `key = value`, as in a shell file or an INI file: quotes, `export`, comments and sections
are accepted (`to = x` below `[mail]` is `mail_to = x`). The file is in UTF-8.
"""

import os
import re
import stat

PATH = "/etc/codis/alerts.conf"

# Key, default, what it does. The order is that of the printed file.
KEYS = [
    ("mail_to", "", "Mail: comma-separated addresses."),
    ("mail_from", "", "The sender; empty is codis@HOST."),
    ("mail_smtp", "localhost", "The mail server, as HOST or HOST:PORT."),
    ("mail_smtp_security", "", "none, starttls or tls. Empty: tls on port 465, none on port 25\n"
     "# without a user, otherwise starttls."),
    ("mail_smtp_user", "", "The login at the mail server."),
    ("mail_smtp_password", "", ""),
    ("mail_sendmail", "", "A program that sends the mail instead, such as /usr/sbin/sendmail.\n"
     "# Postfix's sendmail fails if the unit of the sentinel has NoNewPrivileges."),
    ("webhook_url", "", "Webhook: gets each message as JSON by POST."),
    ("webhook_authorization", "", "The value of its Authorization header, such as: Bearer TOKEN"),
    ("slack_url", "", "Slack or Mattermost: the URL of an incoming webhook."),
    ("pagerduty_key", "", "PagerDuty: the integration key of a service (Events API v2)."),
    ("pagerduty_url", "https://events.pagerduty.com/v2/enqueue", ""),
    ("alertmanager_url", "", "Alertmanager: http://HOST:9093, with spaces between the members\n"
     "# of a cluster."),
    ("alertmanager_authorization", "", "The value of its Authorization header."),
    ("proxy", "", "An HTTP proxy for Slack and PagerDuty, as http://HOST:PORT."),
    ("ca_file", "", "CA certificates for all TLS connections; empty: those of the system."),
    ("wait", "5", "Seconds without a further event before the state is compared, 1 to 20.\n"
     "# A problem that has ended by then causes no message."),
    ("messages_max", "10", "Messages in half an hour; later ones are merged and sent after it."),
    ("log", "", "A file for all events and sent messages; empty: that of the variable\n"
     "# CODIS_SCRIPT_LOG, or none."),
    ("state_dir", "", "The directory for its state; empty: the working directory of the sentinel."),
    ("sentinel", "", "The sentinel of this host, as HOST:PORT; empty: the one that started\n"
     "# the script."),
    ("sentinel_user", "", "The login at the sentinels, needed if they have a password; empty: that\n"
     "# of the variable CODIS_SENTINEL_AUTH or CODIS_SENTINEL_AUTH_FILE."),
    ("sentinel_password", "", ""),
    ("sentinel_tls", "", "yes if the sentinels accept only TLS, mixed while they are converted, or\n"
     "# no; empty: as in the CODIS_TLS_* variables of the sentinel, which also name the files."),
    ("sentinel_cert_file", "", "Certificate and key, if the sentinels ask for one."),
    ("sentinel_key_file", "", ""),
]
RECEIVERS = ("mail_to", "webhook_url", "slack_url", "pagerduty_key", "alertmanager_url")
SECRETS = ("mail_smtp_password", "webhook_authorization", "slack_url", "pagerduty_key",
           "alertmanager_authorization", "sentinel_password", "webhook_url")
QUOTES = {'"': '"', "'": "'", "\u201c": "\u201d", "\u201e": "\u201c", "\u2018": "\u2019"}


class Unusable(Exception):
    """No message can be sent with these settings."""


def default_text():
    """A commented settings file with all defaults."""
    lines = [
        "# Settings of codis-alert. Set at least one receiver, then run: codis-alert --test",
        "# The file has passwords: set owner root, the sentinel's group and mode 0640.",
    ]
    for key, default, comment in KEYS:
        if comment:
            lines += ["", "# " + comment]
        lines.append(f"#{key} = {default}".rstrip())
    return "\n".join(lines) + "\n"


def load(path):
    """The settings by key, and problems that do not prevent messages."""
    try:
        with open(path, "rb") as file:
            text = decode(file.read(1 << 20))
            mode = os.fstat(file.fileno()).st_mode
    except OSError as error:
        raise Unusable(
            f"{path} cannot be read ({error.strerror}); create it with `codis-alert "
            "--default-config`, and let the user of the sentinel read it") from error
    except ValueError as error:
        raise Unusable(f"{path} {error}") from error
    settings = {key: default for key, default, _ in KEYS}
    given, problems = parse(text)
    settings.update(given)
    problems += check(settings)
    if not settings["sentinel_password"]:
        problems += inherit_login(settings)
    settings["exposed"] = mode & stat.S_IROTH and any(given.get(key) for key in SECRETS)
    if not any(settings[key] for key in RECEIVERS):
        detail = "".join(f"; {problem}" for problem in problems)
        raise Unusable(f"{path} has no receiver: set one of {', '.join(RECEIVERS)}{detail}")
    return settings, problems


def decode(data: bytes) -> str:
    """The text of a file in UTF-8. The message of its ValueError follows the name of the file."""
    # UTF-16 without a byte order mark can be valid UTF-8.
    if b"\0" in data:
        raise ValueError("has null bytes, so it is in UTF-16 or damaged: save it as UTF-8")
    try:
        return data.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        line = error.object.count(b"\n", 0, error.start) + 1
        raise ValueError(f"is not valid UTF-8 in line {line}: save it as UTF-8") from None


def parse(text):
    """The keys that a text sets, and its problems."""
    known = [key for key, _, _ in KEYS]
    given, problems, section = {}, [], ""
    for number, line in enumerate(re.split(r"\r\n|[\r\n]", text), 1):
        line = line.strip().strip("\ufeff\u200b").strip()
        if not line or line[0] in "#;":
            continue
        header = re.fullmatch(r"\[\s*([^\]]*?)\s*\]\s*([#;].*)?", line)
        if header:
            section = normal(header.group(1))
            continue
        match = re.fullmatch(r"(?:export\s+|set\s+)?([\w.-]+)\s*[=:]\s*(.*)", line)
        if not match:
            problems.append(f"line {number} is not `key = value`")
            continue
        key = normal(match.group(1))
        if f"{section}_{key}" in known:
            key = f"{section}_{key}"
        if key not in known:
            import difflib

            near = difflib.get_close_matches(key, known, 1)
            # A key that resembles no setting may be a piece of a token.
            hint = f" {key}; did you mean {near[0]}?" if near else ""
            problems.append(f"line {number}: unknown key{hint}")
            continue
        try:
            value = unquote(match.group(2))
        except ValueError as error:
            problems.append(f"line {number}: {key}: {error}")
            continue
        if given.get(key, value) != value:
            problems.append(f"line {number}: {key} is set twice; the last value counts")
        given[key] = value
    return given, problems


def normal(name):
    """A key or section as it is listed."""
    return re.sub(r"[\s.-]+", "_", name.strip().lower())


def unquote(value):
    """A value without its quotes and its trailing comment. A doubled quote stands for itself."""
    close = QUOTES.get(value[:1])
    if close:
        match = re.fullmatch(rf".((?:[^{close}]|{close}{close})*){close}[ \t;]*(#.*)?", value)
        if not match:
            raise ValueError("the quotes do not enclose the value")
        return match.group(1).replace(close * 2, close)
    return re.sub(r"(^[#;](?=\s|$)|\s+[#;]).*$", "", value).strip()


def check(settings):
    """Corrects values out of range; returns what was wrong."""
    problems = []
    for key, low, high in (("wait", 1, 20), ("messages_max", 1, 1000)):
        text = re.sub(r"\s*(s|sec|seconds)?$", "", settings[key])
        default = next(default for name, default, _ in KEYS if name == key)
        if not text.isdecimal() or not low <= int(text) <= high:
            problems.append(f"{key} must be a number from {low} to {high}; {default} is used")
            text = default
        settings[key] = int(text)
    settings["sentinel_ca_file"] = settings["ca_file"]
    if not settings["sentinel_tls"]:
        inherit_tls(settings)
    switch = settings["sentinel_tls"].lower()
    if switch not in ("yes", "true", "on", "1", "no", "false", "off", "0", "", "mixed"):
        problems.append("sentinel_tls must be yes, no or mixed; no is used")
    is_on = switch in ("yes", "true", "on", "1")
    settings["sentinel_tls"] = "mixed" if switch == "mixed" else is_on
    security = settings["mail_smtp_security"] = settings["mail_smtp_security"].lower()
    if security not in ("", "none", "starttls", "tls"):
        problems.append("mail_smtp_security must be none, starttls or tls; the default is used")
        settings["mail_smtp_security"] = ""
    for key in ("webhook_url", "slack_url", "pagerduty_url", "proxy", "alertmanager_url"):
        urls = [url for url in re.split(r"[\s,]+", settings[key]) if url]
        good = [url for url in urls if is_url(url)]
        if len(good) < len(urls) or (len(urls) > 1 and key != "alertmanager_url"):
            problems.append(f"{key} must be a URL such as http://HOST:PORT/PATH or https://HOST")
        settings[key] = good if key == "alertmanager_url" else "".join(good[:1])
    for key in ("ca_file", "sentinel_cert_file", "sentinel_key_file"):
        if is_wide(settings[key]):
            problems.append(f"{key} is in UTF-16 or no text: save it as UTF-8")
    return problems


def is_wide(path: str) -> bool:
    """True if a file begins like UTF-16. OpenSSL does not name that cause, but it names the others."""
    # A pipe must keep its content.
    if not os.path.isfile(path):
        return False
    try:
        with open(path, "rb") as file:
            return b"\0" in file.read(4)
    except OSError:
        return False


def inherit_tls(settings: "dict[str, str]") -> None:
    """Takes the TLS settings for the sentinels from the environment."""
    settings["sentinel_tls"] = os.environ.get("CODIS_TLS_REDIS", "")
    settings["sentinel_ca_file"] = os.environ.get("CODIS_TLS_CA_FILE") or settings["ca_file"]
    for prefix in ("CODIS_TLS_CLIENT", "CODIS_TLS"):
        if not settings["sentinel_cert_file"]:
            settings["sentinel_cert_file"] = os.environ.get(f"{prefix}_CERT_FILE", "")
            settings["sentinel_key_file"] = os.environ.get(f"{prefix}_KEY_FILE", "")


def inherit_login(settings: "dict[str, str]") -> "list[str]":
    """Takes the login at the sentinels from the environment; returns what was wrong."""
    password = os.environ.get("CODIS_SENTINEL_AUTH", "")
    path = os.environ.get("CODIS_SENTINEL_AUTH_FILE")
    if path and not password.strip():
        try:
            with open(path, "rb") as file:
                password = decode(file.read(1 << 20))
        except OSError as error:
            # The variable may have the password itself by mistake.
            return [f"the file of CODIS_SENTINEL_AUTH_FILE cannot be read ({error.strerror})"]
        except ValueError as error:
            return [f"the file of CODIS_SENTINEL_AUTH_FILE {error}"]
    # Blank lines around a password are ignored, but spaces on its line are part of it.
    found = re.search(r"[^\r\n]*\S(?:.*\S)?[^\r\n]*", password, re.DOTALL)
    if found:
        settings["sentinel_password"] = found.group()
        user = os.environ.get("CODIS_SENTINEL_AUTH_USER", "")
        settings["sentinel_user"] = settings["sentinel_user"] or user
    return []


def is_url(text):
    """Whether requests can be sent there."""
    host = r"(\[[0-9a-f:.]+\]|[^\s/:@\[\]]+)"
    return bool(re.fullmatch(rf"https?://{host}(:\d{{1,5}})?([/?]\S*)?", text, re.IGNORECASE))
