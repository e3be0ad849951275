/** Reads which file systems this machine is meant to mount. */
import { readdir, readFile } from 'node:fs/promises';
import { isAbsolute, join, normalize } from 'node:path';
import { orElse } from '../../base/errors.js';

/** The operator's units. Those of packages, such as tmp.mount, are often unused. */
const UNIT_FOLDERS = ['/etc/systemd/system', '/run/systemd/system', '/usr/local/lib/systemd/system'];

interface FstabLine {
  /** The first line has the number 1. */
  readonly number: number;
  readonly source: string;
  readonly mountpoint: string;
  readonly type: string;
  readonly options: readonly string[];
}

const unescaped = (field: string): string =>
  field.replace(/\\([0-7]{3})/g, (_, digits: string) => String.fromCharCode(parseInt(digits, 8)));

/** Parses fstab(5). Mount points lose a trailing slash. */
export function fstabLines(text: string): FstabLine[] {
  const lines: FstabLine[] = [];
  for (const [index, line] of text.split('\n').entries()) {
    const [source = '', mountpoint, type = '', options = ''] = line.trim().split(/[ \t]+/);
    if (source === '' || source.startsWith('#') || mountpoint === undefined) continue;
    const path = normalize(unescaped(mountpoint)).replace(/(?<=.)\/$/, '');
    lines.push({ number: index + 1, source, mountpoint: path, type, options: unescaped(options).split(',') });
  }
  return lines;
}

/** Returns the lines of fstab(5) that mount this pool, or any pool if none is given. */
export async function readFstabLines(pool: string | undefined, fstab = '/etc/fstab'): Promise<FstabLine[]> {
  const text = await readFile(fstab, 'utf8').catch(orElse(''));
  return fstabLines(text).filter(({ source, type }) => source === (pool ?? source) && /^(fuse\.)?ostraka$/.test(type));
}

/** Returns the mount points of fstab(5) and of systemd's mount units. */
export async function configuredMountpoints(fstab = '/etc/fstab', unitFolders = UNIT_FOLDERS): Promise<string[]> {
  const read = (path: string): Promise<string> => readFile(path, 'utf8').catch(orElse(''));
  const found = fstabLines(await read(fstab)).map(({ mountpoint }) => mountpoint);
  for (const folder of unitFolders) {
    for (const name of await readdir(folder).catch(orElse([]))) {
      if (name.endsWith('.mount')) {
        found.push(/^\s*Where\s*=(.*)$/m.exec(await read(join(folder, name)))?.[1]?.trim() ?? '');
      }
    }
  }
  return found.filter((path) => isAbsolute(path));
}
