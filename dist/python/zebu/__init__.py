"""ZooKeeper-compatible servers for tests, without a JVM."""

from zebu._program import find_program
from zebu._servers import Ensemble, Server, ServerError

__all__ = ["Ensemble", "Server", "ServerError", "find_program"]
