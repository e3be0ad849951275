/** `ostraka quota`: sets, shows and clears limits on the bytes and inodes in a directory tree. */
import type { Client } from '../../../admin/operations.js';
import type { QuotaAnswer, QuotaReport } from '../../../admin/quotas/operations.js';
import { systemClock } from '../../../base/async/clock.js';
import { OperatingError, refuse } from '../../../base/errors.js';
import { isUnlimited, parseCount } from '../../../base/values/number.js';
import { formatBytes, parseSize } from '../../../base/values/size.js';
import type { StatusReport } from '../../../monitoring/api/status-report.js';
import { noun, remoteCommand } from '../../shared/command.js';
import { allPools } from '../../shared/health.js';
import type { Output, Cell } from '../../shared/output.js';
import { invalid } from '../../shared/parameters.js';
import { withPath, ON_POOL } from '../../shared/path-on-pool.js';
import { withPool } from '../../shared/with-pool.js';

/** How often to poll while the daemon counts the existing usage. */
const POLL_MS = 200;

/** Returns the parser of a limit, for which null means none. */
function limit(parse: (text: string) => number | undefined, hint: string): (text: string, option: string) => number | null {
  return (text, option) => (isUnlimited(text) ? null : (parse(text) ?? invalid(option, text, hint)));
}

export const quota = noun('quota', 'limit the bytes and inodes in a directory tree', {
  help: `
A quota limits the bytes, the inodes or both in a directory tree. Bytes are
counted without holes and before redundancy. Every file, directory and symbolic
link is one inode, including the quota's own directory.

An operation that would exceed a quota fails with EDQUOT, "Disk quota exceeded".
For writes, the error can come from write, fsync or close, but never after a
successful close. Deleting files and overwriting existing data always work. df
on the directory shows the limit and what is left.

Quotas can be nested, and all that enclose a file apply to it. The root of the
mount can have a quota too.

Usage is always exact, even after a crash. "ostraka check" verifies it.`,
  examples: ['set /srv/photos/raw --bytes 10G --inodes 100000'],
}).of([
  remoteCommand('set', 'set or change the limits of a directory tree', {
    takes: {
      ...ON_POOL,
      '<DIR>': 'a directory on a mounted pool or in POOL',
      '--bytes <SIZE>': {
        about: 'the byte limit, such as 500M, 10G or 1.5T (powers of 1024), or none',
        parse: limit(parseSize, 'Give a size such as 500M, 10G or 1.5T, or none.'),
      },
      '--inodes <NUMBER>': {
        about: 'the limit on files, directories and links, including DIR, such as 100k, or none',
        parse: limit(parseCount, 'Give a number such as 100000 or 100k, or none.'),
      },
      '--no-wait': 'return at once, and count the existing usage in the background',
    },
    help: `
A limit that is not given stays unchanged. A limit may be lower than the current
usage: nothing can then be added until enough is deleted. With "none" for both
limits, the quota only counts.

The command waits while the existing contents of DIR are counted. DIR stays in
use, and the count continues after a crash or an unmount. A file with hard links
both inside and outside DIR counts against the quota.

A rename between quotas moves the usage along. It fails with EXDEV for a tree of
more than 256 inodes that has no quota of its own, and mv then copies instead. A
hard link from one quota into another also fails with EXDEV.`,
    examples: ['/srv/photos/raw --bytes 10G --inodes 100000', '/srv/photos/raw --inodes none', 'photos /raw --bytes 10G'],
  }).action(async ({ context, output }, { pool, dir, bytes, inodes, wait }) => {
    if (bytes === undefined && inodes === undefined) refuse('EINVAL', 'no limit is given', 'Give --bytes, --inodes, or both.');
    const set = await withPath(context, pool, dir, 'quota-set', async ({ client, place, isDirectory }) => {
      if (isDirectory === false)
        throw new OperatingError('ENOTDIR', `${dir} is not a directory`, { path: dir, hint: 'Only a directory can have a quota.' });
      // The directory's own quota is the innermost one.
      let [own] = (await client.request({ verb: 'quota-set', ...place, bytes, inodes })).quotas;
      for (const ino = place.ino ?? own?.directory; own !== undefined && own.directory === ino;) {
        if (!wait || own.state === 'active') return own;
        await systemClock.sleep(POLL_MS);
        [own] = (await client.request({ verb: 'quota-show', ino })).quotas;
      }
      return refuse('ENOENT', 'the quota was cleared, or the directory was removed, while this command ran');
    });
    if (output.wantsJson) output.json(set);
    else print(output, [set], '');
  }),
  remoteCommand('show', 'show the quotas that apply to a directory or file, innermost first', {
    takes: { ...ON_POOL, '<DIR>': 'a directory or file on a mounted pool or in POOL' },
    examples: ['/srv/photos/raw'],
  }).action(async ({ context, output }, { pool, dir }) => {
    const { quotas } = await withPath(context, pool, dir, 'quota-show', ({ client, place }) =>
      client.request({ verb: 'quota-show', ...place }),
    );
    print(output, quotas, `No quota applies to ${dir}.`);
  }),
  remoteCommand('list', 'list the quotas of a pool, mounted or not; without NAME, those of all mounted pools', {
    takes: { '[NAME]': 'the pool' },
    examples: ['photos'],
  }).action(async ({ context, output, remote, title }, { pool }) => {
    const found: QuotaReport[] = [];
    const isShown = ({ mountpoint }: StatusReport): boolean => mountpoint !== null || remote !== undefined;
    for (const name of pool === undefined ? (await allPools(context, true)).filter(isShown).map((each) => each.pool) : [pool])
      found.push(...(await withPool(context, name, title, all, { quiet: true })));
    print(output, found, 'There are no quotas. Create one with "ostraka quota set".');
  }),
  remoteCommand('clear', "remove a directory's quota; its files are not affected", {
    takes: { ...ON_POOL, '<DIR>': 'a directory on a mounted pool or in POOL' },
    help: 'Enclosing and nested quotas stay in force.',
    examples: ['/srv/photos/raw'],
  }).action(({ context, output }, { pool: named, dir }) =>
    withPath(context, named, dir, 'quota-clear', async ({ client, pool, place, path }) => {
      const { directory = place.ino } = await client.request({ verb: 'quota-clear', ...place });
      output.line(`Removed the quota of ${dir}.`);
      output.result({ pool, path, directory });
    }),
  ),
]);

async function all(client: Client): Promise<QuotaReport[]> {
  const found: QuotaReport[] = [];
  for (let from: number | null = 0; from !== null;) {
    const page: QuotaAnswer = await client.request({ verb: 'quota-list', from });
    found.push(...page.quotas);
    from = page.next;
  }
  return found;
}

function print(output: Output, quotas: readonly QuotaReport[], empty: string): void {
  const cells = (used: number, max: number | null, format: (value: number) => string): Cell[] => {
    if (max === null) return [format(used), null, null];
    const share = max === 0 ? 'full' : `${Math.floor((100 * used) / max)} %`;
    return [format(used), format(max), used >= max ? output.colours.red(share) : share];
  };
  const rowOf = (each: QuotaReport): Cell[] => {
    return [
      each.path,
      ...cells(each.bytes_used, each.bytes_limit, formatBytes),
      ...cells(each.inodes_used, each.inodes_limit, String),
      each.state,
    ];
  };
  output.list(quotas, empty, ['DIRECTORY', 'BYTES', 'LIMIT', 'USED', 'INODES', 'LIMIT', 'USED', 'STATE'], rowOf, [1, 2, 3, 4, 5, 6]);
}
