"""Receives the events of a sentinel: stores each, and lets one process handle them."""

import os
import sys
import time

import alert_local
import alert_state

# Seconds until a sentinel that is starting accepts connections.
START_MAX = 4


def handle(settings, problems, args):
    """Handles one event, and those that other processes leave to this one."""
    parent = os.getppid()
    write_log(settings, event_line(args))
    address = alert_local.local(settings, START_MAX)
    if os.getppid() != parent:
        # The sentinel has exited; the others report that.
        return 0
    try:
        store = alert_state.Store(settings, alert_local.join(*address))
        if not store.record(args):
            return 0
        for problem in problems:
            complain(problem)
        # Only one process of a burst needs these modules, which take long to load.
        import alert_run

        return alert_run.Run(settings, store, address, parent).run()
    except OSError as error:
        complain(f"cannot save its state: {error}")
        return 1


def complain(text):
    """Writes to the log of the sentinel, or to the journal."""
    print(f"codis-alert: {text}", file=sys.stderr, flush=True)


def event_line(args):
    """An event as notify.sh and client-reconfig.sh log it."""
    if len(args) == 2:
        return f'notify event={args[0]} message="{args[1]}"'
    name, role, state, *addresses = args
    old, new = ":".join(addresses[:2]), ":".join(addresses[2:])
    return f"client-reconfig name={name} role={role} state={state} from={old} to={new}"


def write_log(settings, text):
    """Appends a line to the log, if there is one."""
    path = settings["log"] or os.environ.get("CODIS_SCRIPT_LOG")
    if not path:
        return
    now = time.time()
    at = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(now)) + f".{int(now * 1000) % 1000:03}Z"
    line = f"{at} {' '.join(text.splitlines())}\n"
    try:
        with open(path, "a", encoding="utf-8", errors="replace") as file:
            file.write(line)
    except OSError as error:
        complain(f"cannot write {path}: {error.strerror}")
