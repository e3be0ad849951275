/** Prints V8's option for the daemon's heap. The script that starts the Debian package's daemon runs it on the user's machine. */
import { allowedMemoryBytes, heapOption, systemMemoryBytes } from '../config/memory.js';

process.stdout.write(heapOption(allowedMemoryBytes(await systemMemoryBytes())));
