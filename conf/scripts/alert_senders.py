"""Sends messages by mail, webhook, Slack, PagerDuty and Alertmanager."""

import datetime
import hashlib
import json
import re
import smtplib
import socket
import ssl
import subprocess
import threading
import urllib.error
import urllib.request
from email.message import EmailMessage
from email.utils import parsedate_to_datetime

# For one answer, and for all receivers together: a sentinel kills a script after 60 s.
TIMEOUT = 8
TIMEOUT_ALL = 15
LATE = 120
# Alertmanager ends an alert that is not repeated, unless it has an end.
OPEN_DAYS = 30


class Failed(Exception):
    """A message was not accepted; `again` if another attempt may succeed."""

    def __init__(self, text, again):
        super().__init__(text)
        self.again = again


def receivers(settings):
    """The receivers in the settings."""
    found = [name for name, key in (
        ("mail", "mail_to"), ("webhook", "webhook_url"), ("slack", "slack_url"),
        ("pagerduty", "pagerduty_key")) if settings[key]]
    return found + [f"alertmanager {url}" for url in settings["alertmanager_url"]]


def keeps_incidents(receiver):
    """Whether a receiver keeps incidents open until their end is sent, and merges repetitions."""
    return receiver.startswith(("pagerduty", "alertmanager"))


def deliver(settings, messages, now):
    """Sends items to receivers, all at the same time; failures by receiver."""
    failures = {name: Failed(f"no answer within {TIMEOUT_ALL} s", True) for name in messages}

    def run(receiver, items):
        try:
            SENDERS[receiver.split()[0]](settings, receiver, items, now)
            failures[receiver] = None
        except Failed as failure:
            failures[receiver] = failure
        except (OSError, ValueError, smtplib.SMTPException) as error:
            failures[receiver] = Failed(str(error) or type(error).__name__, True)

    threads = [threading.Thread(target=run, args=pair, daemon=True) for pair in messages.items()]
    for thread in threads:
        thread.start()
    end = datetime.datetime.now().timestamp() + TIMEOUT_ALL
    for thread in threads:
        thread.join(max(0, end - datetime.datetime.now().timestamp()))
    return {name: failure for name, failure in list(failures.items()) if failure}


def stamp(seconds):
    """A time as RFC 3339 in UTC."""
    time = datetime.datetime.fromtimestamp(seconds, datetime.timezone.utc)
    return time.strftime("%Y-%m-%dT%H:%M:%SZ")


def sentences(items, now):
    """One line for each item, with its time if it is late."""
    late = [f" (at {stamp(item['time'])})" if now - item["time"] > LATE else "" for item in items]
    return [item["text"] + at for item, at in zip(items, late)]


def title(items):
    """A short text about all items."""
    if len(items) == 1:
        return items[0]["text"]
    groups = sorted({item["group"] for item in items if item["group"]})
    return f"{len(items)} messages" + (f" about {', '.join(groups[:5])}" if groups else "")


def tls_context(settings: dict) -> ssl.SSLContext:
    """Verifies servers with `ca_file`, or else with the authorities of the system."""
    context = ssl.create_default_context(cafile=settings["ca_file"] or None)
    # Python 3.13 turned this on. It rejects private authorities that state no key usage.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context


# Mail


def message_id(items: list) -> str:
    """Returns the same ID for the same items, so that mail programs merge a repeated message."""
    content = json.dumps([[item["key"], item["status"], item["time"]] for item in items])
    host = re.sub(r"[^A-Za-z0-9.-]", "-", socket.gethostname())
    return f"<{hashlib.sha256(content.encode()).hexdigest()[:32]}@{host}>"


def mail(settings, _receiver, items, now):
    """By a mail server, or by the sendmail program."""
    message = EmailMessage()
    message["Subject"] = "[codis] " + title(items)[:200]
    message["From"] = settings["mail_from"] or f"codis@{socket.getfqdn()}"
    to = [one for one in re.split(r"[\s,;]+", settings["mail_to"]) if one]
    message["To"] = ", ".join(to)
    message["Date"] = datetime.datetime.now(datetime.timezone.utc)
    message["Message-ID"] = message_id(items)
    message["Auto-Submitted"] = "auto-generated"
    message.set_content("\n\n".join(sentences(items, now)) + f"\n\n-- \n{socket.gethostname()}\n")
    program = settings["mail_sendmail"]
    if not program:
        smtp(settings, message)
        return
    try:
        # The recipients are in the header, so the list of processes does not show them.
        done = subprocess.run([program, "-i", "-t"], input=message.as_bytes(), timeout=TIMEOUT,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
    except subprocess.TimeoutExpired:
        raise Failed(f"{program} did not exit within {TIMEOUT} s", True) from None
    except OSError as error:
        text = f"{program}: {error.strerror}; see mail_sendmail"
        raise Failed(text, False) from error
    if done.returncode:
        output = done.stdout.decode("utf-8", "replace").strip()[:300]
        # The codes 69 to 75 of sysexits.h are faults of the system or temporary ones.
        again = done.returncode < 0 or 69 <= done.returncode <= 75
        raise Failed(f"{program} exited with code {done.returncode}: {output}", again)


def smtp(settings, message):
    """By a mail server."""
    address = settings["mail_smtp"] or "localhost"
    host, colon, port = address.rpartition(":")
    if not colon or not port.isdecimal():
        host, port = address, "25"
    port, user = int(port), settings["mail_smtp_user"]
    usual = {465: "tls", 25: "starttls" if user else "none"}
    security = settings["mail_smtp_security"] or usual.get(port, "starttls")
    context = tls_context(settings)
    try:
        if security == "tls":
            server = smtplib.SMTP_SSL(host.strip("[]"), port, timeout=TIMEOUT, context=context)
        else:
            server = smtplib.SMTP(host.strip("[]"), port, timeout=TIMEOUT)
        with server:
            if security == "starttls":
                server.starttls(context=context)
            if user:
                server.login(user, settings["mail_smtp_password"])
            refused = server.send_message(message)
    except smtplib.SMTPRecipientsRefused as error:
        answers = error.recipients.values()
        text = "; ".join(answer.decode("utf-8", "replace") for _, answer in answers)
        raise Failed(f"all recipients refused: {text}", any(c < 500 for c, _ in answers)) from error
    except smtplib.SMTPResponseException as error:
        text = error.smtp_error
        text = text.decode("utf-8", "replace") if isinstance(text, bytes) else text
        raise Failed(f"{error.smtp_code} {text}", error.smtp_code < 500) from error
    except smtplib.SMTPNotSupportedError as error:
        raise Failed(f"{error}; see mail_smtp_security", False) from error
    if refused:
        text = "; ".join(f"{to}: {code} {answer.decode('utf-8', 'replace')}"
                         for to, (code, answer) in refused.items())
        again = any(code < 500 for code, _ in refused.values())
        raise Failed(f"some recipients refused: {text}", again)


# HTTP


class NoRedirect(urllib.request.HTTPRedirectHandler):
    """A redirected POST would arrive as an empty GET."""

    def redirect_request(self, req, fp, code, msg, headers, newurl):
        return None


def post(settings, url, body, authorization="", proxy=""):
    """Sends JSON, and returns the Date header of the answer."""
    headers = {"Content-Type": "application/json", "User-Agent": "codis-alert"}
    if authorization:
        headers["Authorization"] = authorization
    data = json.dumps(body).encode("ascii")
    request = urllib.request.Request(url, data, headers)
    context = tls_context(settings)
    opener = urllib.request.build_opener(
        NoRedirect, urllib.request.HTTPSHandler(context=context),
        urllib.request.ProxyHandler({"http": proxy, "https": proxy} if proxy else {}))
    try:
        with opener.open(request, timeout=TIMEOUT) as answer:
            answer.read(4096)
            return answer.headers.get("Date", "")
    except urllib.error.HTTPError as error:
        text = error.read(300).decode("utf-8", "replace").strip()
        again = error.code >= 500 or error.code in (408, 425, 429)
        raise Failed(f"HTTP {error.code} {text or error.reason}", again) from error
    except urllib.error.URLError as error:
        raise Failed(str(error.reason), True) from error


def webhook(settings, _receiver, items, now):
    """All items in one request."""
    known = ("key", "status", "severity", "alert", "group", "server", "text")
    body = {
        "text": "\n".join(sentences(items, now)),
        "host": socket.gethostname(),
        "time": stamp(now),
        "alerts": [{**{name: item[name] for name in known}, "since": stamp(item["since"]),
                    "time": stamp(item["time"])} for item in items],
    }
    post(settings, settings["webhook_url"], body, settings["webhook_authorization"])


def slack(settings, _receiver, items, now):
    """All items in one message."""
    text = "\n".join(sentences(items, now))
    for char, name in (("&", "&amp;"), ("<", "&lt;"), (">", "&gt;")):
        text = text.replace(char, name)
    post(settings, settings["slack_url"], {"text": text}, proxy=settings["proxy"])


def pagerduty(settings, _receiver, items, _now):
    """One incident for each item; its end resolves it."""
    for item in items:
        body = {
            "routing_key": settings["pagerduty_key"],
            "event_action": "resolve" if item["status"] == "end" else "trigger",
            "dedup_key": ("codis/" + item["key"])[:255],
        }
        if item["status"] != "end":
            body["payload"] = {
                "summary": item["text"][:1024],
                "source": item["server"] or socket.gethostname(),
                "severity": item["severity"],
                "timestamp": stamp(item["time"]),
                "component": "codis",
                "group": item["group"],
                "class": item["alert"],
            }
        post(settings, settings["pagerduty_url"], body, proxy=settings["proxy"])


def alertmanager(settings, receiver, items, now):
    """One alert for each item; its end has the same labels."""
    alerts = []
    for item in items:
        labels = {"alertname": item["alert"], "severity": item["severity"], "group": item["group"],
                  "instance": item["server"]}
        end = item["time"] if item["status"] == "end" else now + OPEN_DAYS * 86400
        alerts.append({
            "labels": {name: value for name, value in labels.items() if value},
            "annotations": {"summary": item["text"]},
            "startsAt": stamp(min(item["since"], end)),
            "endsAt": stamp(end),
        })
    url = receiver.split()[1].rstrip("/")
    url += "" if url.endswith("/api/v2/alerts") else "/api/v2/alerts"
    date = post(settings, url, alerts, settings["alertmanager_authorization"])
    # Alertmanager ignores an end that lies in its own future, so those are sent again in its time.
    try:
        its_now = stamp(parsedate_to_datetime(date).timestamp())
    except (TypeError, ValueError):
        return
    early = [{**alert, "startsAt": min(alert["startsAt"], its_now), "endsAt": its_now}
             for item, alert in zip(items, alerts)
             if item["status"] == "end" and alert["endsAt"] > its_now]
    if early:
        post(settings, url, early, settings["alertmanager_authorization"])


SENDERS = {"mail": mail, "webhook": webhook, "slack": slack, "pagerduty": pagerduty,
           "alertmanager": alertmanager}
