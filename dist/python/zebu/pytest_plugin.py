"""The fixtures `zebu_server` and `zebu_ensemble`. pytest loads this module by its entry point."""

from collections.abc import Iterator, Sequence
from typing import Any

import pytest

from zebu._servers import Ensemble, Server, log_tails

_SERVERS = "_zebu_servers"


def pytest_configure(config: "pytest.Config") -> None:
    """Register the marker."""
    config.addinivalue_line("markers", "zebu(size=3, settings={}, timeout=60): options for the fixtures of zebu")


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_makereport(item: pytest.Item, call: "pytest.CallInfo[None]") -> None:
    """Add the logs of its servers to the report of a failed test."""
    if call.excinfo is not None:
        item.add_report_section(call.when, "zebu", log_tails(getattr(item, _SERVERS, [])))


@pytest.fixture
def zebu_server(request: "pytest.FixtureRequest") -> Iterator[Server]:
    """A new standalone ZooKeeper server. Clients connect to its `hosts`."""
    options = _options(request)
    options.pop("size", None)
    with Server(**options) as server:
        _remember(request.node, [server])
        yield server


@pytest.fixture
def zebu_ensemble(request: "pytest.FixtureRequest") -> Iterator[Ensemble]:
    """A new ensemble of ZooKeeper servers that has a leader. Clients connect to its `hosts`."""
    with Ensemble(**_options(request)) as ensemble:
        _remember(request.node, ensemble.servers)
        yield ensemble


def _options(request: "pytest.FixtureRequest") -> dict[str, Any]:
    """Merge the markers of module, class and test. The closest one wins, for each option and for each setting."""
    options: dict[str, Any] = {}
    settings: dict[str, object] = {}
    for marker in reversed(list(request.node.iter_markers("zebu"))):
        if marker.args:
            raise TypeError("the marker zebu takes only named arguments: size, settings, timeout")
        options.update(marker.kwargs)
        settings.update(marker.kwargs.get("settings") or {})
    return {**options, "settings": settings}


def _remember(item: pytest.Item, servers: Sequence[Server]) -> None:
    # Not in `item.stash`: every pytest of the environment loads this module, and those before 7 have no stash.
    setattr(item, _SERVERS, [*getattr(item, _SERVERS, []), *servers])
