"""Derives units for systemd 219, the version of CentOS 7, from those in conf/systemd.

The results also work on all later versions. Each setting is kept, translated or dropped by the
tables below. One that is in none of them is an error: systemd 219 would ignore it, and the service
would run without it.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field

KEPT = {
    *("Description", "Documentation", "After", "Before", "Wants", "Requires", "WantedBy"),
    *("Type", "Environment", "EnvironmentFile", "User", "Group", "UMask", "WorkingDirectory"),
    *("ExecStartPre", "ExecStart", "ExecStartPost", "ExecReload", "ExecStop", "ExecStopPost"),
    *("Restart", "RestartSec", "WatchdogSec", "TimeoutStartSec", "TimeoutStopSec"),
    *("KillMode", "KillSignal", "NotifyAccess", "SuccessExitStatus"),
    *("LimitNOFILE", "OOMScoreAdjust", "NoNewPrivileges", "CapabilityBoundingSet"),
    *("ProtectSystem", "ProtectHome", "PrivateDevices", "PrivateTmp"),
    *("RestrictAddressFamilies", "SystemCallArchitectures"),
    *("ListenStream", "Service", "Backlog", "NoDelay", "OnCalendar", "Persistent"),
    # systemd 219 has no such limit and logs that it ignores the line. Later versions need it.
    "TriggerLimitIntervalSec",
}
# Parts of the sandbox that came later. systemd 219 has no groups of system calls, and would
# permit almost none.
DROPPED = {
    *("ProtectClock", "ProtectControlGroups", "ProtectHostname", "ProtectKernelLogs"),
    *("ProtectKernelModules", "ProtectKernelTunables", "ProtectProc", "LockPersonality"),
    *("RestrictNamespaces", "RestrictRealtime", "RestrictSUIDSGID", "MemoryDenyWriteExecute"),
    *("SystemCallFilter", "SystemCallErrorNumber"),
}
VALUES = {
    ("Type", "exec"): "simple",
    ("ProtectSystem", "strict"): "full",
    ("TimeoutStartSec", "infinity"): "0",
    ("TimeoutStopSec", "infinity"): "0",
}
# The parent of each kind of directory, and the variable in which systemd passes its path.
DIRECTORIES = {
    "StateDirectory": ("/var/lib", "STATE_DIRECTORY"),
    "LogsDirectory": ("/var/log", "LOGS_DIRECTORY"),
    "RuntimeDirectory": ("/run", "RUNTIME_DIRECTORY"),
}
DIRECTORY_OPTIONS = {"RuntimeDirectoryPreserve", *(f"{key}Mode" for key in DIRECTORIES)}


class UnitError(Exception):
    """A unit has a setting that cannot be translated."""


@dataclass
class Line:
    """A setting with its continuation lines, a section header, or an empty line."""

    comments: list[str]
    text: str

    @property
    def key(self) -> str:
        return self.text.partition("=")[0]

    @property
    def value(self) -> str:
        return self.text.partition("=")[2]


@dataclass
class Derived:
    """The units that replace one unit, by name, and the lines that tmpfiles.d needs, by path."""

    units: dict[str, str] = field(default_factory=dict)
    tmpfiles: dict[str, str] = field(default_factory=dict)


def parse(text: str) -> Iterator[Line]:
    comments: list[str] = []
    lines = iter(text.splitlines())
    for line in lines:
        if line.startswith("#"):
            comments.append(line)
            continue
        while line.endswith("\\"):
            line += "\n" + next(lines)
        yield Line(comments, line)
        comments = []


def setup_unit(name: str, settings: dict[str, str], commands: list[str]) -> str:
    """Returns a unit that runs `ExecStartPre` as root and `ExecStart` as the service's user.

    The service itself cannot do that: its working directory must exist before its first command,
    and `PermissionsStartOnly` would run its `ExecStop` and `ExecReload` as root too.
    """
    lines = [
        "[Unit]",
        f"Description=Setup for {name.replace('@.', '@%i.')}",
        "",
        "[Service]",
        "Type=oneshot",
        "StartLimitInterval=0",
        f"User={settings['User']}",
        f"Group={settings['Group']}",
        "PermissionsStartOnly=true",
        *commands,
    ]
    return "\n".join(lines) + "\n"


def translate(line: Line) -> str:
    """Returns a setting that stays in its unit."""
    if line.key not in KEPT:
        raise UnitError(f"{line.key} is in no table of packages/rpm/units.py")
    if line.key.startswith("Exec") and not line.value.lstrip("-@").startswith("/"):
        raise UnitError(f"{line.key} needs an absolute path, and no prefix except - and @")
    return f"{line.key}={VALUES.get((line.key, line.value), line.value)}"


def derive(name: str, text: str) -> Derived:
    """Translates the unit `name`."""
    lines = list(parse(text))
    settings = {line.key: line.value for line in lines}
    derived = Derived()
    output = ["# Generated for systemd 219 and newer. Change it with `systemctl edit`."]
    setup: list[str] = []
    start_limit: list[str] = []
    for line in lines:
        if line.key in DROPPED or line.key in DIRECTORY_OPTIONS:
            continue
        if line.key == "StartLimitIntervalSec":
            start_limit = [*line.comments, f"StartLimitInterval={line.value}"]
        elif line.key == "ExecStartPre" and line.value.startswith(("+", "-+")):
            setup += [*line.comments, line.text.replace("+", "", 1)]
        elif line.key in DIRECTORIES:
            parent, variable = DIRECTORIES[line.key]
            path, mode = f"{parent}/{line.value}", settings.get(f"{line.key}Mode", "0755")
            output.append(f"Environment={variable}={path}")
            if "/" in line.value:
                setup.append(f"ExecStart=/bin/mkdir -p -m {mode} {path}")
            else:
                derived.tmpfiles[path] = f"d {path} {mode} {settings['User']} {settings['Group']}"
        elif line.text == "[Service]":
            output += [*line.comments, line.text, *start_limit]
        else:
            output += [*line.comments, translate(line) if "=" in line.text else line.text]
    if setup:
        suffix = "@.service" if "@" in name else ".service"
        setup_name = f"{name.removesuffix(suffix)}-setup{suffix}"
        derived.units[setup_name] = setup_unit(name, settings, setup)
        instance = setup_name.replace("@.", "@%i.")
        end = output.index("", output.index("[Unit]"))
        output[end:end] = [f"Requires={instance}", f"After={instance}"]
    derived.units[name] = "\n".join(output) + "\n"
    return derived
