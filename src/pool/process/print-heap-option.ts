/**
 * Prints V8's option for the daemon's heap. The script that starts the Debian package's daemon runs it on the user's
 * machine.
 */
import { writeSync } from 'node:fs';
import { allowedMemoryBytes, heapOptions, systemMemoryBytes } from '../config/memory.js';

const allowedBytes = allowedMemoryBytes(await systemMemoryBytes());
writeSync(1, heapOptions(allowedBytes).join(' '));
