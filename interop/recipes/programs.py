"""Takes the programs from the pages of the manual, and builds them."""

import re
import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

from servers import CERTIFICATES

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
PAGES = ["connect", "follow", "discovery", "election", "locks", "testing"]
BLOCK = re.compile(r"^```(?:python|java|xml)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
NAME = re.compile(r"(?:#|//|<!--) (\w+\.(?:py|java|xml))\b")
COPY_JARS = "org.apache.maven.plugins:maven-dependency-plugin:3.6.1:copy-dependencies"
# Several JVMs start at once, and then have little to do.
LIGHT_JVM = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx256m"]

# Returns the command that starts the program with this name, such as `follow`.
Language = Callable[[str], list[str]]


def extract(manual: Path, folder: Path) -> None:
    """Save each block of code under the name in its first line."""
    for page in PAGES:
        for code in BLOCK.findall((manual / f"{page}.md").read_text(encoding="utf-8")):
            if (name := NAME.match(code)) is None:
                raise ValueError(f"{page}.md: this block names no file:\n{code}")
            with (folder / name[1]).open("x", encoding="utf-8") as file:
                file.write(code)


def use_tls(manual: Path, folder: Path, language: Language) -> Language:
    """Change connection.py as connect.md says. Return Java with the options from tls.md."""

    def find(page: str, start: str) -> str:
        text = (manual / page).read_text(encoding="utf-8")
        block = re.findall(
            rf"^```text\n({start}.*?)\n```$", text, re.MULTILINE | re.DOTALL
        )[0]
        return re.sub(r"[\w-]+\.pem", lambda name: f"{CERTIFICATES}/{name[0]}", block)

    helper, end = folder / "connection.py", "connection_retry=retry"
    code = helper.read_text().replace(end, f"{end}, {find('connect.md', 'use_ssl')}")
    helper.write_text(f"from kazoo.security import CREATOR_ALL_ACL\n{code}")
    options = find("tls.md", "-Dzookeeper.client.secure").splitlines()
    return lambda name: ["java", *options, *language(name)[1:]]


def lint(folder: Path) -> None:
    """Check the Python of the pages and of this suite."""
    for sources in [folder, HERE]:
        python = [sys.executable, "-m"]
        run(sources, *python, "ruff", "check", "--no-cache")
        run(sources, *python, "ruff", "format", "--no-cache", "--diff")
    mypy = ["mypy", "--cache-dir=/dev/null", f"--config-file={HERE}/mypy.ini"]
    run(folder, sys.executable, "-m", *mypy, ".", str(HERE))


def python(folder: Path) -> Language:
    return lambda name: [sys.executable, "-u", str(folder / f"{name}.py")]


def java(folder: Path, cache: Path) -> Language:
    """Compile the classes. Maven runs only if the page's pom.xml has changed."""
    pom, jars = (folder / "pom.xml").read_bytes(), cache / "lib"
    mark = jars / "pom.xml"
    if not mark.exists() or mark.read_bytes() != pom:
        shutil.rmtree(jars, ignore_errors=True)
        run(folder, "mvn", "-B", "-q", COPY_JARS, f"-DoutputDirectory={jars}")
        mark.write_bytes(pom)
    path = f"{folder}:{jars}/*"
    options = [f"-J{option}" for option in LIGHT_JVM]
    sources = [file.name for file in folder.glob("*.java")]
    run(folder, "javac", *options, "--release", "25", "-cp", path, *sources)
    return lambda name: ["java", *LIGHT_JVM, "-cp", path, name[0].upper() + name[1:]]


def go(folder: Path) -> Language:
    program = str(folder / "recipes-go")
    run(ROOT / "examples/go", "go", "vet", ".")
    run(ROOT / "examples/go", "go", "build", "-buildvcs=false", "-o", program, ".")
    return lambda name: [program, name]


def run(folder: Path, *command: str) -> None:
    subprocess.run(command, cwd=folder, stdin=subprocess.DEVNULL, check=True)
