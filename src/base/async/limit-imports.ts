/**
 * Importing this module bounds the source files that Node's module loader has open at one time. Node 20 opens all the
 * imports that it has found at once (`getSource` in lib/internal/modules/esm/load.js), so loading the daemon would need
 * more descriptors than running it.
 */
import promises from 'node:fs/promises';
import { Semaphore } from './semaphore.js';

/** Twice the size of Node's thread pool, which keeps that busy. */
const OPEN_SOURCES_MAX = 8;

const slots = new Semaphore(OPEN_SOURCES_MAX);
const { readFile } = promises;

// The loader passes a URL. Other callers pass a path, and do not wait.
promises.readFile = ((...args: Parameters<typeof readFile>) =>
  args[0] instanceof URL ? slots.run(() => readFile(...args)) : readFile(...args)) as typeof readFile;
