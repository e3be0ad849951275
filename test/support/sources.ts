/** Reads the project's own files, for the tests that check its style and documentation. */
import { readFile, readdir } from 'node:fs/promises';
import { join } from 'node:path';
import { packageRoot } from '../../src/base/package-root.js';

export interface Source {
  /** The path relative to the package. */
  readonly path: string;
  readonly text: string;
}

/** Lists the files below a folder, relative to the package, without build output. */
export async function listFiles(folder: string): Promise<string[]> {
  const entries = await readdir(join(packageRoot, folder), { recursive: true, withFileTypes: true });
  return entries
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name).slice(packageRoot.length + 1))
    .filter((path) => !path.includes('/build/'))
    .sort();
}

export async function readSource(path: string): Promise<Source> {
  return { path, text: await readFile(join(packageRoot, path), 'utf8') };
}

/** Reads the files below a folder whose names have one of these endings. */
export async function readSources(folder: string, endings: readonly string[]): Promise<Source[]> {
  const paths = (await listFiles(folder)).filter((path) => endings.some((ending) => path.endsWith(ending)));
  return Promise.all(paths.map(readSource));
}
