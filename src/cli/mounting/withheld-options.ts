/**
 * Recovers the options `suid` and `dev` for the mount helper. mount(8) regards them as the defaults, and removes them before it calls a
 * helper. A pool is nosuid and nodev unless root asks otherwise, so the helper looks where mount(8) found them: on its command line and in
 * fstab(5).
 */
import { readFile } from 'node:fs/promises';
import { basename } from 'node:path';
import { parseArgs } from 'node:util';
import { orElse } from '../../base/errors.js';
import { splitMountOptions } from '../../config/mount-options.js';
import { pathResolver } from '../shared/physical-path.js';
import { fstabLines } from './mounts-to-wait-for.js';

/**
 * Returns those of `suid` and `dev` that the calling mount(8) was given, and that no later option turned off again.
 * @param passed the options that the helper received
 */
export async function withheldOptions(pool: string, directory: string, passed: readonly string[]): Promise<string[]> {
  const [program = '', ...args] = (await readFile(`/proc/${process.ppid}/cmdline`, 'utf8').catch(orElse(''))).split('\0').slice(0, -1);
  if (basename(program) !== 'mount') return [];
  const { values, positionals } = parseArgs({
    args,
    strict: false,
    options: {
      options: { type: 'string', short: 'o', multiple: true },
      'test-opts': { type: 'string', short: 'O' },
      types: { type: 'string', short: 't' },
      fstab: { type: 'string', short: 'T', default: '/etc/fstab' },
    },
  });
  const asked = splitMountOptions((values.options ?? []).map(String));
  // Given both a source and a directory, mount(8) does not read fstab.
  if (positionals.length < 2) asked.push(...(await fstabOptions(String(values.fstab), pool, directory)));
  return ['suid', 'dev'].filter((name) => asked.includes(name) && !passed.includes(`no${name}`));
}

async function fstabOptions(file: string, pool: string, directory: string): Promise<readonly string[]> {
  const physical = await pathResolver();
  const { path } = await physical(directory);
  for (const { source, mountpoint, options } of fstabLines(await readFile(file, 'utf8').catch(orElse(''))))
    if (source === pool && (await physical(mountpoint)).path === path) return options;
  return [];
}
