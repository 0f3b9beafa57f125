"""The fixture `tidelog` and its markers. Each pytest process has one server, with a new broker for each test."""

from __future__ import annotations

import contextlib
import warnings
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, cast

import pytest
from _pytest.runner import runtestprotocol

from tidelog.broker import Broker, lend
from tidelog.server import Server, TidelogError


@dataclass
class _Reruns:
    """The runs of one test under faults."""

    options: Mapping[str, Any]
    """Those of the call `underFaults`. `broker` may be the name of the fixture that has a running broker."""
    server: Server | None = None
    """None until the first run has begun."""
    step: Mapping[str, Any] = field(default_factory=dict)
    """The server's latest result."""
    error: BaseException | None = None
    """Why the current run has failed."""


_SERVER = pytest.StashKey[Server]()
_RERUNS = pytest.StashKey[_Reruns]()
_TIMEOUT = pytest.StashKey[Any]()
_RERUN_OPTIONS = {
    "faults_max": "faultsMax",
    "kinds": "kinds",
    "replay": "replay",
    "require_faults": "requireFaults",
    "broker": "broker",
}


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "tidelog(**options): the options of the test's broker, such as configs")
    about = "run the test again for each fault that its clients could have met"
    options = "faults_max=20, kinds=None, replay=None, require_faults=False, broker=None"
    config.addinivalue_line("markers", f"tidelog_under_faults({options}): {about}")


def pytest_unconfigure(config: pytest.Config) -> None:
    if _SERVER in config.stash:
        config.stash[_SERVER].close()


@pytest.fixture
def tidelog(request: pytest.FixtureRequest) -> Iterator[Broker]:
    """A new, empty broker. Clients connect to `tidelog.bootstrap`."""
    reruns = request.node.stash.get(_RERUNS, None)
    options = _options(request.node)
    server = reruns.server if reruns else _server(request.config)
    with lend(server, reruns.step["run"] if reruns else server.call("newBroker", options)) as broker:
        yield broker
    # A broker otherwise runs until the next test with this fixture, and would keep its fixed ports and its directory.
    if not reruns and options.keys() & {"port", "http", "text", "storage"}:
        _server(request.config).call("newBroker")


@pytest.fixture(autouse=True)
def _tidelog_reruns(request: pytest.FixtureRequest) -> None:
    """Begins the first run: after the fixtures that start once, and before those that each run makes again."""
    reruns = request.node.stash.get(_RERUNS, None)
    if reruns is None or reruns.server is not None:
        return
    name = reruns.options.get("broker")
    broker: object
    if name is None:
        server, broker = _server(request.config), _options(request.node)
    else:
        server, broker = _running_broker(request, name)._server, "current"
    reruns.step = server.call("underFaults", {**reruns.options, "broker": broker})
    reruns.server = server


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_protocol(item: pytest.Item, nextitem: pytest.Item | None) -> bool | None:
    marker = item.get_closest_marker("tidelog_under_faults")
    if marker is None:
        return None
    item.ihook.pytest_runtest_logstart(nodeid=item.nodeid, location=item.location)
    try:
        reruns = item.stash[_RERUNS] = _Reruns(_rerun_options(marker))
        if "broker" not in reruns.options and "tidelog" not in getattr(item, "fixturenames", ()):
            raise TypeError("tidelog_under_faults needs the fixture tidelog, because only its broker has the faults.")
        reports = _end_wider_scopes(item, nextitem, _rerun(item, reruns))
    except (TidelogError, TypeError) as error:
        # An exception from this hook would end the whole session, so the test's setup raises it.
        item.stash[_RERUNS] = _Reruns({}, error=error)
        reports = runtestprotocol(item, log=False, nextitem=nextitem)
    del item.stash[_RERUNS]
    for report in reports:
        item.ihook.pytest_runtest_logreport(report=report)
    item.ihook.pytest_runtest_logfinish(nodeid=item.nodeid, location=item.location)
    return True


def pytest_runtest_setup(item: pytest.Item) -> None:
    reruns = item.stash.get(_RERUNS, None)
    if reruns and reruns.error:
        raise reruns.error


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo[None]) -> None:
    reruns = item.stash.get(_RERUNS, None)
    if reruns and reruns.error is None and call.excinfo and not call.excinfo.errisinstance(pytest.skip.Exception):
        reruns.error = call.excinfo.value


@pytest.hookimpl(tryfirst=True, optionalhook=True)
def pytest_timeout_set_timer(item: pytest.Item, settings: Any) -> None:
    """pytest-timeout fires only once for a test, so each run needs a timer of its own."""
    if not settings.func_only:
        item.stash[_TIMEOUT] = settings


def _rerun(item: pytest.Item, reruns: _Reruns) -> list[pytest.TestReport]:
    """Returns the reports of the run that shows the failure, or else of the first."""
    runs: list[list[pytest.TestReport]] = []
    while not runs or "run" in reruns.step:
        reruns.error = None
        item._report_sections.clear()
        if _TIMEOUT in item.stash:
            item.ihook.pytest_timeout_cancel_timer(item=item)
            item.ihook.pytest_timeout_set_timer(item=item, settings=item.stash[_TIMEOUT])
        # pytest ends the fixtures that `nextitem` does not share. With the parent, those are only the test's own.
        runs.append(runtestprotocol(item, log=False, nextitem=cast("pytest.Item", item.parent)))
        if _TIMEOUT in item.stash:
            # The server may wait for the application, and an exception outside a run would end the whole session.
            item.ihook.pytest_timeout_cancel_timer(item=item)
        if reruns.server is None:
            # The setup has failed or skipped the test before the first run began.
            return runs[0]
        reruns.step = reruns.server.call("endRun", _failure_of(reruns.error))
    failure = reruns.step["failure"]
    reports = runs[failure["run"] - 1 if failure and failure["run"] else 0]
    is_skipped = any(report.skipped for report in reports)
    for report in reports:
        if failure and failure["run"] is None and report.when == "call" and not is_skipped:
            report.outcome, report.longrepr = "failed", failure["explanation"]
        elif report.failed and failure and failure["explanation"]:
            # Unlike a captured section, this is also in the reports for CI.
            report.longrepr = f"{report.longreprtext}\n\n{failure['explanation']}"
    for text in [] if is_skipped else reruns.step["warnings"]:
        # A filter may turn `warnings.warn` into an exception.
        warning = warnings.WarningMessage(pytest.PytestWarning(text), pytest.PytestWarning, str(item.path), 0)
        details = {"warning_message": warning, "when": "runtest", "nodeid": item.nodeid, "location": None}
        item.ihook.pytest_warning_recorded.call_historic(kwargs=details)
    return reports


def _failure_of(error: BaseException | None) -> dict[str, bool] | None:
    timed_out = isinstance(error, TimeoutError) or getattr(error, "code", None) == "TIMED_OUT"
    timed_out |= isinstance(error, pytest.fail.Exception) and str(error).startswith("Timeout")
    return None if error is None else {"timedOut": timed_out}


def _end_wider_scopes(
    item: pytest.Item, nextitem: pytest.Item | None, reports: list[pytest.TestReport]
) -> list[pytest.TestReport]:
    """Ends the fixtures that the runs have shared. A failure of theirs is one of the test's teardown, as usual."""
    capture = item.config.pluginmanager.get_plugin("capturemanager")
    if _TIMEOUT in item.stash:
        item.ihook.pytest_timeout_set_timer(item=item, settings=item.stash[_TIMEOUT])
    with capture.item_capture("teardown", item) if capture else contextlib.nullcontext():
        call = pytest.CallInfo.from_call(
            lambda: item.session._setupstate.teardown_exact(nextitem),
            "teardown",
            reraise=(pytest.exit.Exception, KeyboardInterrupt),
        )
    if call.excinfo is None:
        return reports
    own = reports if reports[-1].failed else reports[:-1]
    return [*own, item.ihook.pytest_runtest_makereport(item=item, call=call)]


def _running_broker(request: pytest.FixtureRequest, name: object) -> Broker:
    definitions = request.node._fixtureinfo.name2fixturedefs.get(name) if isinstance(name, str) else None
    if definitions and definitions[-1].scope != "function":
        broker = request.getfixturevalue(str(name))
        if isinstance(broker, Broker):
            return broker
    raise TypeError(
        "broker must be the name of a fixture that the test uses, that has a wider scope than function,"
        f" and that gives the Broker of start_broker, not {name!r}."
    )


def _server(config: pytest.Config) -> Server:
    if _SERVER in config.stash and not config.stash[_SERVER].is_ready:
        config.stash[_SERVER].close()
        del config.stash[_SERVER]
    if _SERVER not in config.stash:
        config.stash[_SERVER] = Server({})
    return config.stash[_SERVER]


def _options(item: pytest.Item) -> dict[str, Any]:
    given = [_keywords(marker) for marker in reversed(list(item.iter_markers("tidelog")))]
    configs = {name: value for one in given for name, value in dict(one.get("configs", {})).items()}
    return {**{name: value for one in given for name, value in one.items()}, "configs": configs}


def _rerun_options(marker: pytest.Mark) -> dict[str, Any]:
    given = _keywords(marker)
    for name in given.keys() - _RERUN_OPTIONS.keys():
        raise TypeError(f"The marker {marker.name} has no option {name}. It takes {', '.join(_RERUN_OPTIONS)}.")
    return {_RERUN_OPTIONS[name]: value for name, value in given.items() if value is not None}


def _keywords(marker: pytest.Mark) -> Mapping[str, Any]:
    if marker.args:
        raise TypeError(f"The marker {marker.name} takes only keyword arguments.")
    return marker.kwargs
