"""Handles the events of one sentinel: waits until they stop, compares, sends."""

import os
import socket
import threading
import time

import alert_incidents
import alert_masters
import alert_senders
import alert_sentinel
from alert_events import complain, write_log
from alert_local import join, local, split

# Seconds. A sentinel kills a script after 60 s; the last comparison and its messages take 20 s.
GATHER_MAX = 20
RUN_MAX = 38
PEERS_MAX = 4
# How long a sentinel may be too busy to answer.
BUSY_MAX = 10
HOUR_HALF = 1800
# An incident whose end may cause no event is rechecked for this long.
UNSETTLED_MAX = 600


class Run:
    """The process that handles the events of a sentinel at this time."""

    def __init__(self, settings, store, address, parent):
        self.settings, self.store, self.address, self.parent = settings, store, address, parent
        self.end = time.monotonic() + RUN_MAX
        self.tried = False

    def run(self):
        """Until nothing is left to do, or this process has to end."""
        code = 0
        while True:
            events = self.gather()
            settled, result = self.step(events)
            code = result if result is not None else code
            late = time.monotonic() >= self.end
            if self.store.finish(len(events), settled or late):
                return code if settled else 1
            if late:
                self.store.release()
                return 1
            time.sleep(1)

    def gather(self):
        """All events, once none has come for a while."""
        while True:
            events = self.store.pending()
            now = time.time()
            quiet = not events or not 0 <= now - events[-1][0] < self.settings["wait"]
            if quiet or now - events[0][0] > GATHER_MAX or time.monotonic() >= self.end:
                return events
            time.sleep(0.2)

    def step(self, events):
        """Compares once. Whether nothing remains to be seen, and the exit code if any."""
        state, now = self.store.load(), time.time()
        received = [args for _, args in events]
        try:
            view = self.read()
        except (OSError, ValueError, KeyError, alert_sentinel.Refused) as error:
            if os.getppid() != self.parent:
                # The sentinel has exited; the others report that.
                return True, 0
            alert_masters.update(state, received, {})
            items, settled = self.unreadable(state, received, error, now), True
        else:
            present = {name: group.master for name, group in view.groups.items()}
            alert_masters.update(state, received, present)
            comparison = alert_incidents.Comparison(state, view, now)
            items = []
            if comparison.differs():
                items = comparison.compare(self.peers(view))
            young = any(now - one["since"] < UNSETTLED_MAX for one in state["open"].values())
            settled = comparison.settled() or not young
        enqueue(state, alert_senders.receivers(self.settings), items)
        # Stored before it is sent: a process that is killed meanwhile sends it twice, not never.
        self.store.save(state)
        if self.tried and not items:
            return settled, None
        self.tried = True
        code = send(self.settings, state, now)
        self.store.save(state)
        return settled, code

    def read(self):
        """The state of the sentinel, which is asked again if it is busy."""
        end = min(time.monotonic() + BUSY_MAX, self.end)
        while True:
            try:
                return alert_sentinel.View(self.address, self.settings)
            except socket.timeout:
                if os.getppid() != self.parent or time.monotonic() >= end:
                    raise
                time.sleep(0.2)

    def unreadable(self, state, events, error, now):
        """Messages without the state of the sentinel: one from each, rather than none."""
        where, error = join(*self.address), str(error).rstrip(".")
        complain(f"cannot read the sentinel at {where}: {error}")
        about = [args for args in events if alert_incidents.is_about_masters(args)]
        if not about:
            return []
        # An event from before a switch may arrive after it.
        switches = [args for args in about if alert_masters.is_switch(args)]
        event = " ".join((switches or about)[-1])
        text = (f"{event} (event of the sentinel on {socket.gethostname()}, which codis-alert "
                f"cannot read at {where}: {error}; correct the settings that begin with sentinel)")
        key = "hook/" + where
        state["open"][key] = {"since": now, "ids": [], "group": "", "server": where}
        return [alert_incidents.item(key, "problem", text, now, server=where)]

    def peers(self, view):
        """What the other sentinels report: a view, `refused`, or None without an answer."""
        found = {address: None for address in view.merged("sentinels")}

        def read(address):
            try:
                found[address] = alert_sentinel.View(split(address), self.settings)
            except alert_sentinel.Refused:
                found[address] = "refused"
            except (OSError, ValueError, KeyError):
                pass

        threads = [threading.Thread(target=read, args=[one], daemon=True) for one in found]
        for thread in threads:
            thread.start()
        end = time.monotonic() + PEERS_MAX
        for thread in threads:
            thread.join(max(0, end - time.monotonic()))
        return dict(found)


def enqueue(state, receivers, items):
    """Adds items to what each receiver still has to get."""
    outbox = {name: state["outbox"].get(name, {}) for name in receivers}
    for name, waiting in outbox.items():
        keeps = alert_senders.keeps_incidents(name)
        for item in items:
            key, before = item["key"], waiting.get(item["key"])
            if item["status"] == "notice" if keeps else item["quiet"]:
                continue
            if before and before["status"] == "problem" and item["status"] == "end" and not keeps:
                # The problem was not sent, so its end is not sent either. A failover is.
                del waiting[key]
                if before.get("failover"):
                    text = f"{before['text']} (it is up again)"
                    waiting[key] = {**before, "status": "notice", "text": text}
                continue
            if before and before.get("failover") and not keeps:
                # A later problem of the old master has the same key, and must not replace it.
                waiting[f"failover/{key}"] = waiting.pop(key)
            waiting[key] = item
    state["outbox"] = outbox


def send(settings, state, now):
    """Sends what is waiting; the exit code."""
    state["sent"] = [at for at in state["sent"] if 0 <= now - at < HOUR_HALF]
    held = len(state["sent"]) >= settings["messages_max"]
    due, later = {}, False
    for name, waiting in state["outbox"].items():
        if waiting and held and not alert_senders.keeps_incidents(name):
            later = True
        elif waiting:
            due[name] = list(waiting.values())
    if later:
        complain(f"{settings['messages_max']} messages in half an hour: the next one waits")
    chats = [name for name in due if not alert_senders.keeps_incidents(name)]
    if chats:
        state["sent"].append(now)
        if len(state["sent"]) == settings["messages_max"]:
            until = alert_senders.stamp(state["sent"][0] + HOUR_HALF)
            note = f" (this is message {settings['messages_max']} in half an hour; the next one " \
                   f"is sent after {until})"
            for name in chats:
                due[name][-1] = {**due[name][-1], "text": due[name][-1]["text"] + note}
    failures = alert_senders.deliver(settings, due, now)
    for name, items in due.items():
        failure = failures.get(name)
        texts = " | ".join(item["text"] for item in items)
        if failure:
            again = "it is sent again later" if failure.again else "it is not sent again"
            complain(f"{name} has not accepted a message: {failure}; {again}: {texts}")
        if not failure or not failure.again:
            state["outbox"][name] = {}
        write_log(settings, f"{'failed' if failure else 'sent'} to={name} message=\"{texts}\"")
    if later or any(failure.again for failure in failures.values()):
        return 1
    return 2 if failures else 0


def test(settings, problems):
    """Sends a test message to every receiver and reads the sentinel; the exit code."""
    for problem in problems:
        print(problem)
    now = time.time()
    text = f"Test message of codis-alert on {socket.gethostname()}; nothing has to be done"
    code = 2 if problems else 0
    names = alert_senders.receivers(settings)
    problem = alert_incidents.item("hook/test-" + socket.gethostname(), "problem", text, now)
    failures = alert_senders.deliver(settings, {name: [problem] for name in names}, now)
    # Nothing may stay open at receivers that keep incidents.
    keep = [name for name in names if alert_senders.keeps_incidents(name) and name not in failures]
    end = {**problem, "status": "end", "time": time.time()}
    failures.update(alert_senders.deliver(settings, {name: [end] for name in keep}, now))
    for name in names:
        failure = failures.get(name)
        print(f"{name}: {f'failed: {failure}' if failure else 'sent'}")
        code = max(code, (1 if failure.again else 2) if failure else 0)
    address = local(settings)
    where = join(*address)
    try:
        view = alert_sentinel.View(address, settings)
    except (OSError, ValueError, KeyError, alert_sentinel.Refused) as error:
        print(f"sentinel {where}: failed: {error}; see the settings that begin with sentinel")
        return max(code, 2)
    others = len(view.merged("sentinels"))
    print(f"sentinel {where}: {len(view.groups)} masters, {others} other sentinels")
    for name, group in sorted(view.groups.items()):
        if not group.runs_script:
            print(f"sentinel {where}: runs no script for {name}; "
                  "set `sentinel default-notification-script` in its config file")
            code = max(code, 2)
    return code
