"""
Usage: holes.py FOLDER [lossy]

Writes to files in several threads and immediately seeks their data, which forces the kernel to write back. It prints "ready" after some
rounds and, when told to stop, "well" or the failure. With `lossy` it allows for daemons that die and lose some writes.
"""
import os
import sys
import threading

THREADS = 3
BLOCK = os.urandom(256 * 1024)
LOSSY = sys.argv[2:] == ["lossy"]
ended = threading.Event()
begun = threading.Barrier(THREADS + 1)
failed = []


def work(path):
    file = os.open(path, os.O_RDWR | os.O_CREAT)
    turn = 0
    while not ended.is_set():
        try:
            written = os.pwrite(file, BLOCK, turn % 16 * len(BLOCK))
            if (written, os.lseek(file, 0, os.SEEK_DATA)) != (len(BLOCK), 0):
                failed.append("other data")
        except OSError as error:
            if not LOSSY:
                failed.append(error)
        turn += 1
        if turn == 5:
            begun.wait()


threads = [threading.Thread(target=work, args=(f"{sys.argv[1]}/holes{i}",)) for i in range(THREADS)]
for thread in threads:
    thread.start()
begun.wait()
print("ready", flush=True)
sys.stdin.readline()
ended.set()
for thread in threads:
    thread.join()
print("well" if not failed else failed[0], flush=True)
