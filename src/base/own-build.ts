/**
 * Identifies the installed code. The version number cannot, because it stays the same when a checkout is updated and
 * built again.
 */
import { createHash } from 'node:crypto';
import { readFile } from 'node:fs';
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';

/** These folders define what the daemon and an S3 worker exchange. */
const FOLDERS = ['base', 'frontend/s3', 'engine/namespace'];
/** This keeps Node's threads busy with few descriptors. */
const FILES_AT_A_TIME = 16;
const read = promisify(readFile);

async function digestOfCode(): Promise<string> {
  const hash = createHash('sha256');
  for (const folder of FOLDERS.map((name) => join(import.meta.dirname, '..', name))) {
    const files = (await readdir(folder, { recursive: true })).filter((file) => file.endsWith('.js')).sort();
    while (files.length > 0) {
      const batch = files.splice(0, FILES_AT_A_TIME);
      for (const code of await Promise.all(batch.map((file) => read(join(folder, file))))) {
        hash.update(code);
      }
    }
  }
  return hash.digest('hex');
}

/** It is computed while the process loads that code, and before it serves anything. */
export const ownBuild = await digestOfCode();
