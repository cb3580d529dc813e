"""Finds the program that was installed with this package."""

import os
from importlib import metadata
from pathlib import Path


def find_program() -> str:
    """Return the path of `zebu`: the variable ZEBU if it is set, or else the program of the wheel."""
    if given := os.environ.get("ZEBU"):
        return given
    # `pip install --target` puts the program beside the package, and records a wrong path.
    beside = Path(__file__).parent.parent / "bin" / "zebu"
    recorded = [Path(file.locate()) for file in metadata.files("zebu") or [] if file.name == "zebu"]
    for path in [beside, *recorded]:
        if path.is_file():
            return str(path.resolve())
    raise FileNotFoundError("the program zebu is missing: install the wheel again, or set ZEBU to its path")
