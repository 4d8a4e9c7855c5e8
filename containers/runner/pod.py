"""The life of a pod, or of a container of compose: start, probes, restarts, hook and stop."""

import http.client
import signal
import ssl
import threading
import time
from dataclasses import dataclass, field
from pathlib import Path

from common import Failure, in_background
from container import Container, Image, Process, Sandbox
from network import GATEWAY, Network

RESTART_SECONDS = 10


@dataclass(frozen=True)
class Host:
    """What all pods of a run share."""

    image: Image
    network: Network
    folder: Path
    logs: Path


@dataclass(frozen=True)
class Get:
    port: int
    path: str
    has_tls: bool


@dataclass(frozen=True)
class Probe:
    action: list[str] | Get
    period: float
    timeout: float
    failures_max: int


@dataclass(frozen=True)
class Spec:
    name: str
    main: Process
    grace: float
    is_job: bool
    init: list[Process] = field(default_factory=list)
    readiness: Probe | None = None
    liveness: Probe | None = None
    pre_stop: list[str] | None = None
    full_name: str = ""
    resolver: str = ""


class Check:
    """The results of one probe."""

    def __init__(self, probe: Probe, sandbox: Sandbox, container: Container) -> None:
        self._probe, self._sandbox, self._container = probe, sandbox, container
        self._due = 0.0
        self._failures = 0
        self.has_passed = False
        self.output = ""

    def is_failing(self) -> bool:
        """Runs the probe if it is due."""
        if time.monotonic() >= self._due:
            self._due = time.monotonic() + self._probe.period
            is_good, self.output = self._run()
            self.has_passed |= is_good
            self._failures = 0 if is_good else self._failures + 1
        return self._failures >= self._probe.failures_max

    def _run(self) -> tuple[bool, str]:
        action, timeout = self._probe.action, self._probe.timeout
        if isinstance(action, list):
            code, output = self._container.execute(action, timeout)
            return code == 0, output.strip()
        connection = http.client.HTTPConnection(self._sandbox.address, action.port, timeout)
        if action.has_tls:
            # Like a kubelet, which has no CA.
            tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
            connection = http.client.HTTPSConnection(
                self._sandbox.address, action.port, timeout=timeout, context=tls
            )
        try:
            connection.request("GET", action.path)
            answer = connection.getresponse()
            return 200 <= answer.status < 400, answer.read().decode().strip()
        except (OSError, http.client.HTTPException) as error:
            return False, str(error)
        finally:
            connection.close()


class Pod:
    def __init__(self, host: Host, spec: Spec) -> None:
        self.spec = spec
        self.is_ready = False
        self.has_succeeded = False
        self.is_gone = False
        self.state = "starting"
        self._host = host
        self._stop = threading.Event()
        self._main: Container | None = None
        self.address = host.network.attach(spec.name)
        folder = host.folder / f"{spec.name}-{time.monotonic_ns()}"
        folder.mkdir()
        names = f"127.0.0.1 localhost\n{self.address} {spec.full_name} {spec.name}\n"
        (folder / "hosts").write_text(names)
        (folder / "resolv.conf").write_text(f"nameserver {GATEWAY}\n{spec.resolver}")
        log = host.logs / f"{spec.name}.log"
        self._sandbox = Sandbox(host.image, self.address, spec.name, folder, log)
        in_background(self._live)

    @property
    def is_stopping(self) -> bool:
        return self._stop.is_set()

    def stop(self) -> None:
        self._stop.set()

    def execute(self, *command: str) -> tuple[int, str]:
        return self._main.execute(list(command), 30) if self._main else (1, "not started")

    def _live(self) -> None:
        for process in self.spec.init:
            if Container(self._sandbox, process).exit_code(30) != 0:
                raise Failure(f"an init container failed: see {self._sandbox.log}")
        while not self.is_stopping:
            self._main = Container(self._sandbox, self.spec.main)
            self._watch(self._main)
            self.is_ready = False
            code = self._main.exit_code()
            if code is None:
                self._terminate(self._main)
            elif code == 0 and self.spec.is_job:
                self.has_succeeded = True
                break
            else:
                self._enter(f"exited with {code}")
                self._stop.wait(RESTART_SECONDS)
        self._host.network.detach(self.address)
        self._enter("gone")
        self.is_gone = True

    def _watch(self, container: Container) -> None:
        """Returns when the container has exited, or must stop."""
        readiness, liveness = (
            probe and Check(probe, self._sandbox, container)
            for probe in (self.spec.readiness, self.spec.liveness)
        )
        while not self._stop.wait(0.1) and container.exit_code() is None:
            if liveness and liveness.is_failing():
                raise Failure(f"the liveness probe of {self.spec.name} fails: {liveness.output}")
            if readiness and (readiness.is_failing() or not readiness.has_passed):
                self.is_ready = False
                self._enter(f"not ready: {readiness.output}")
            else:
                self.is_ready = True
                self._enter("ready")

    def _terminate(self, container: Container) -> None:
        self._enter("stopping")
        deadline = time.monotonic() + self.spec.grace
        if self.spec.pre_stop:
            status, output = container.execute(self.spec.pre_stop, self.spec.grace)
            self._sandbox.note(f"hook: {output.strip()}")
            if status != 0:
                raise Failure(f"the hook of {self.spec.name} exited with {status}: {output}")
        container.send(signal.SIGTERM)
        # The kernel drops a signal to a process 1 that has no handler for it.
        code = container.exit_code(max(deadline - time.monotonic(), 2))
        if code is None:
            raise Failure(f"{self.spec.name} did not stop within {self.spec.grace} s")
        if code != 0 and not self.spec.is_job:
            raise Failure(f"{self.spec.name} exited with {code} after SIGTERM")

    def _enter(self, state: str) -> None:
        if state != self.state:
            self.state = state
            self._sandbox.note(state)
