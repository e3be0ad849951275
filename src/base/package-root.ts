/**
 * Finds the package's root: the nearest parent folder with a package.json. Built files may lie at any depth below it.
 */
import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { must } from './assert.js';
import { orElse } from './errors.js';

function find(from: string): string | undefined {
  for (let folder = from; ; folder = dirname(folder)) {
    if (existsSync(join(folder, 'package.json'))) return folder;
    if (folder === dirname(folder)) return undefined;
  }
}

const moduleFolder = dirname(fileURLToPath(import.meta.url));

/** The absolute path of the package's folder. */
export const packageRoot: string = must(find(moduleFolder), 'package.json not found above the program');

/** Reads the number of the installed release, such as `1.2.3`. */
export async function packageRelease(): Promise<string> {
  const { version } = JSON.parse(await readFile(join(packageRoot, 'package.json'), 'utf8')) as { version: string };
  return version;
}

/**
 * Reads the installed version. If the build knew its commit, that follows as SemVer's build metadata, as in
 * `1.2.3+0123abcd`.
 */
export async function packageVersion(): Promise<string> {
  const version = await packageRelease();
  const commit = (await readFile(join(packageRoot, 'dist/commit'), 'utf8').catch(orElse(''))).trim();
  return commit === '' ? version : `${version}+${commit}`;
}
