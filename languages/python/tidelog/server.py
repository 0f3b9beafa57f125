"""Runs `tidelog test-server`, and sends it calls."""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import IO, Any, cast

_HOME = Path(__file__).parent / "_broker"
COMMAND = (str(_HOME / ("node.exe" if sys.platform == "win32" else "node")), str(_HOME / "bin" / "tidelog.cjs"))

_CLOSE_SECONDS = 5


class TidelogError(Exception):
    """An error of the broker. `code` is one of the manual's, such as `NOT_FOUND` or `TIMED_OUT`."""

    def __init__(self, code: str, message: str) -> None:
        super().__init__(code, message)
        self.code = code

    def __str__(self) -> str:
        return f"{self.args[1]} [{self.code}]"


class Server:
    def __init__(self, options: Mapping[str, Any]) -> None:
        words = [*COMMAND, "test-server", "--options", json.dumps(options)]
        # NODE_OPTIONS is meant for the user's own Node.js. Debuggers and tracing agents load their code through it.
        env = {name: value for name, value in os.environ.items() if name != "NODE_OPTIONS"}
        self._process = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=env)
        self._input = cast("IO[bytes]", self._process.stdin)
        self._output = cast("IO[bytes]", self._process.stdout)
        self._lock = threading.Lock()
        self._lock_file = tempfile.TemporaryFile()  # noqa: SIM115
        self._calls = 0
        self._owes_response = False
        try:
            self.addresses: Mapping[str, Any] = self._read()
        except BaseException:
            self.close()
            raise

    @property
    def is_ready(self) -> bool:
        """Whether the server can take a call at once. It may still be busy with one that a timeout has interrupted."""
        return self._process.poll() is None and not self._owes_response

    def call(self, name: str, *args: Any, broker: int | None = None) -> Any:
        with self._locked():
            self._calls += 1
            call_id = f"{os.getpid()}-{self._calls}"
            request = {"id": call_id, "call": name, "args": args, **({"broker": broker} if broker else {})}
            line = f"{json.dumps(request, allow_nan=False)}\n".encode()
            self._owes_response = True
            # If the server has ended, the read says so.
            with contextlib.suppress(OSError):
                self._input.write(line)
                self._input.flush()
            # A call that a timeout has interrupted leaves its response behind.
            while (response := self._read()).get("id") != call_id:
                pass
            self._owes_response = False
        if "error" in response:
            raise TidelogError(response["error"]["code"], response["error"]["message"])
        return response["result"]

    def close(self) -> None:
        with contextlib.suppress(OSError):
            self._input.close()
        # A forked child may hold the pipe open. On Windows this kills the server, which only loses data in memory.
        self._process.terminate()
        try:
            self._process.wait(_CLOSE_SECONDS)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()
        self._output.close()
        self._lock_file.close()

    @contextlib.contextmanager
    def _locked(self) -> Iterator[None]:
        """Threads and forked processes share the pipes, so they take turns."""
        with self._lock, contextlib.ExitStack() as stack:
            if sys.platform != "win32":
                stack.callback(os.lockf, self._lock_file.fileno(), os.F_ULOCK, 0)
                os.lockf(self._lock_file.fileno(), os.F_LOCK, 0)
            yield

    def _read(self) -> Any:
        line = self._output.readline()
        if not line:
            why = f"tidelog test-server has ended with code {self._process.wait()}; its standard error says why"
            raise TidelogError("CLOSED", why)
        return json.loads(line)
