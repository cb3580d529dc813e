"""`python -m zebu`: runs the command, also if its directory is not in PATH."""

import os
import sys

from zebu import find_program

if __name__ == "__main__":
    os.execvp(find_program(), ["zebu", *sys.argv[1:]])
