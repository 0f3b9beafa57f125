"""The fixture `tidelog` and its markers. Each pytest process has one server, with a new broker for each test."""

from __future__ import annotations

import warnings
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

import pytest
from _pytest.runner import runtestprotocol

from tidelog.broker import Broker, lend
from tidelog.server import Server, TidelogError


@dataclass
class _Run:
    """One run of a test under faults."""

    addresses: Mapping[str, Any]
    error: BaseException | None = None


_SERVER = pytest.StashKey[Server]()
_RUN = pytest.StashKey[_Run]()
_TIMEOUT = pytest.StashKey[Any]()
_RERUN_OPTIONS = {"faults_max": "faultsMax", "kinds": "kinds", "replay": "replay"}


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "tidelog(**options): the options of the test's broker, such as configs")
    about = "run the test again for each fault that its clients could have met"
    config.addinivalue_line("markers", f"tidelog_under_faults(faults_max=20, kinds=None, replay=None): {about}")


def pytest_unconfigure(config: pytest.Config) -> None:
    if _SERVER in config.stash:
        config.stash[_SERVER].close()


@pytest.fixture
def tidelog(request: pytest.FixtureRequest) -> Iterator[Broker]:
    """A new, empty broker. Clients connect to `tidelog.bootstrap`."""
    server = _server(request.config)
    run = request.node.stash.get(_RUN, None)
    options = _options(request.node)
    with lend(server, run.addresses if run else server.call("newBroker", options)) as broker:
        yield broker
    # A broker otherwise runs until the next test with this fixture, and would keep its fixed ports and its directory.
    if not run and options.keys() & {"port", "http", "text", "storage"}:
        _server(request.config).call("newBroker")


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_protocol(item: pytest.Item, nextitem: pytest.Item | None) -> bool | None:
    marker = item.get_closest_marker("tidelog_under_faults")
    if marker is None:
        return None
    item.ihook.pytest_runtest_logstart(nodeid=item.nodeid, location=item.location)
    try:
        if "tidelog" not in getattr(item, "fixturenames", ()):
            raise TypeError("tidelog_under_faults needs the fixture tidelog, because only its broker has the faults.")
        reports = _rerun(item, nextitem, _rerun_options(marker))
    except (TidelogError, TypeError) as error:
        # An exception from this hook would end the whole session, so the test's setup raises it.
        item.stash[_RUN] = _Run({}, error)
        reports = runtestprotocol(item, log=False, nextitem=nextitem)
    del item.stash[_RUN]
    for report in reports:
        item.ihook.pytest_runtest_logreport(report=report)
    item.ihook.pytest_runtest_logfinish(nodeid=item.nodeid, location=item.location)
    return True


def pytest_runtest_setup(item: pytest.Item) -> None:
    run = item.stash.get(_RUN, None)
    if run and run.error:
        raise run.error


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_makereport(item: pytest.Item, call: pytest.CallInfo[None]) -> None:
    run = item.stash.get(_RUN, None)
    if run and run.error is None and call.excinfo and not call.excinfo.errisinstance(pytest.skip.Exception):
        run.error = call.excinfo.value


@pytest.hookimpl(tryfirst=True, optionalhook=True)
def pytest_timeout_set_timer(item: pytest.Item, settings: Any) -> None:
    """pytest-timeout fires only once for a test, so each run needs a timer of its own."""
    if not settings.func_only:
        item.stash[_TIMEOUT] = settings


def _rerun(item: pytest.Item, nextitem: pytest.Item | None, options: Mapping[str, Any]) -> list[pytest.TestReport]:
    """Returns the reports of the run that shows the failure, or else of the first."""
    server = _server(item.config)
    runs: list[list[pytest.TestReport]] = []
    step = server.call("underFaults", {**options, "broker": _options(item)})
    while "run" in step:
        run = item.stash[_RUN] = _Run(step["run"])
        item._report_sections.clear()
        if _TIMEOUT in item.stash:
            item.ihook.pytest_timeout_cancel_timer(item=item)
            item.ihook.pytest_timeout_set_timer(item=item, settings=item.stash[_TIMEOUT])
        runs.append(runtestprotocol(item, log=False, nextitem=nextitem))
        timed_out = isinstance(run.error, TimeoutError) or getattr(run.error, "code", None) == "TIMED_OUT"
        timed_out |= isinstance(run.error, pytest.fail.Exception) and str(run.error).startswith("Timeout")
        step = server.call("endRun", None if run.error is None else {"timedOut": timed_out})
    failure = step["failure"]
    reports = runs[failure["run"] - 1 if failure else 0]
    for report in reports:
        if report.failed and failure and failure["explanation"]:
            # Unlike a captured section, this is also in the reports for CI.
            report.longrepr = f"{report.longreprtext}\n\n{failure['explanation']}"
    for text in [] if any(report.skipped for report in reports) else step["warnings"]:
        # A filter may turn `warnings.warn` into an exception.
        warning = warnings.WarningMessage(pytest.PytestWarning(text), pytest.PytestWarning, str(item.path), 0)
        details = {"warning_message": warning, "when": "runtest", "nodeid": item.nodeid, "location": None}
        item.ihook.pytest_warning_recorded.call_historic(kwargs=details)
    return reports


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
