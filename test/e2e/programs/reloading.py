"""
Stands in for a daemon that replaces itself under the keeper. It prints "ready" while it does not handle signals, and "stopped" when it is
then told to stop.
"""
import os
import signal
import socket
import sys

manager = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
manager.connect("\0" + os.environ["NOTIFY_SOCKET"][1:])
manager.send(b"READY=1")
manager.send(b"RELOADING=1")
print("ready", flush=True)
sys.stdin.readline()
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
manager.send(b"STATUS=starting")
signal.sigwait([signal.SIGTERM])
print("stopped", flush=True)
