"""The `tidelog` command."""

import os
import signal
import subprocess
import sys

from tidelog.server import COMMAND


def main() -> None:
    words = [*COMMAND, *sys.argv[1:]]
    if sys.platform == "win32":
        # Windows cannot replace a process. It sends Ctrl-C to the child too, which then shuts down.
        signal.signal(signal.SIGINT, lambda *_: None)
        sys.exit(subprocess.call(words))
    os.execv(words[0], words)


if __name__ == "__main__":
    main()
