"""Runs one action in a cell of the kernel that kernel.json describes, and prints the cell's output."""

import sys

from jupyter_client import BlockingKernelClient

client = BlockingKernelClient(connection_file="kernel.json")
client.load_connection_file()
client.start_channels(hb=False)
client.wait_for_ready(90)
reply = client.execute_interactive(f"from actions import act; print(act({sys.argv[1]!r}), end='')", timeout=90)
client.stop_channels()
sys.exit(reply["content"]["status"] != "ok")
