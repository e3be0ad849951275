/** `ostraka quota`: sets, shows and clears limits on the bytes and inodes in a directory tree. */
import { resolve } from 'node:path';
import type { Command } from 'commander';
import { systemClock } from '../../base/async/clock.js';
import { OperatingError } from '../../base/errors.js';
import { isUnlimited, parseCount } from '../../base/values/number.js';
import { formatBytes, parseSize } from '../../base/values/size.js';
import type { ControlClient } from '../../admin/socket/control-client.js';
import type { QuotaAnswer, QuotaReport } from '../../admin/quotas/operations.js';
import type { Context } from '../shared/context.js';
import { exitCodeOf } from '../shared/exit-codes.js';
import { allPools } from './list.js';
import type { Output } from '../shared/output.js';
import { withPath } from '../shared/path-on-pool.js';
import { withPool } from '../shared/with-pool.js';

/** How often to poll while the daemon counts the existing usage. */
const POLL_MS = 200;

const ABOUT = `
A quota limits the bytes, the inodes or both in a directory tree. Bytes are
counted without holes and before redundancy. Every file, directory and symbolic
link is one inode, including the quota's own directory.

An operation that would exceed a quota fails with EDQUOT, "Disk quota exceeded".
For writes, the error can come from write, fsync or close, but never after a
successful close. Deleting files and overwriting existing data always work. df
on the directory shows the limit and what is left.

Quotas can be nested, and all that enclose a file apply to it. The root of the
mount can have a quota too.

Usage is always exact, even after a crash. "ostraka check" verifies it.
`;

export function addQuota(program: Command, context: Context): void {
  const quota = program.command('quota').description('limit the bytes and inodes in a directory tree');
  quota.addHelpText('after', `${ABOUT}\nExample:\n  ostraka quota set /srv/photos/raw --bytes 10G --inodes 100000\n`);
  addSet(quota, context);
  addShow(quota, context);
  addList(quota, context);
  addClear(quota, context);
}

/**
 * Parses a limit. Returns null for "none", and undefined if the option was not given.
 * @throws OperatingError EINVAL
 */
function limit(option: string, text: string | undefined, parse: (text: string) => number | undefined): number | null | undefined {
  if (text === undefined) return undefined;
  if (isUnlimited(text)) return null;
  const value = parse(text);
  if (value !== undefined) return value;
  throw new OperatingError('EINVAL', `"${text}" is not a valid value for ${option}`, {
    hint: option === '--bytes' ? 'Give a size such as 500M, 10G or 1.5T, or none.' : 'Give a number such as 100000 or 100k, or none.',
  });
}

function addSet(quota: Command, { folders, output }: Context): void {
  quota
    .command('set')
    .description('set or change the limits of a directory tree')
    .argument('<DIR>', 'a directory on a mounted pool')
    .option('--bytes <SIZE>', 'the byte limit, such as 500M, 10G or 1.5T (powers of 1024), or none')
    .option('--inodes <NUMBER>', 'the limit on files, directories and links, including DIR, such as 100k, or none')
    .option('--no-wait', 'return at once, and count the existing usage in the background')
    .option('--json', 'print JSON')
    .addHelpText(
      'after',
      `
A limit that is not given stays unchanged. A limit may be lower than the current
usage: nothing can then be added until enough is deleted. With "none" for both
limits, the quota only counts.

The command waits while the existing contents of DIR are counted. DIR stays in
use, and the count continues after a crash or an unmount. A file with hard links
both inside and outside DIR counts against the quota.

A rename between quotas moves the usage along. It fails with EXDEV for a tree of
more than 256 inodes that has no quota of its own, and mv then copies instead. A
hard link from one quota into another also fails with EXDEV.

Example:
  ostraka quota set /srv/photos/raw --bytes 10G --inodes 100000
  ostraka quota set /srv/photos/raw --inodes none
`,
    )
    .action(async (dir: string, options: { bytes?: string; inodes?: string; wait: boolean; json?: boolean }) => {
      const bytes = limit('--bytes', options.bytes, parseSize);
      const inodes = limit('--inodes', options.inodes, parseCount);
      if (bytes === undefined && inodes === undefined)
        throw new OperatingError('EINVAL', 'no limit is given', { hint: 'Give --bytes, --inodes, or both.' });
      const set = await withPath(folders, dir, async (client, { ino, isDirectory }) => {
        if (!isDirectory)
          throw new OperatingError('ENOTDIR', `${dir} is not a directory`, { path: dir, hint: 'Only a directory can have a quota.' });
        return own(await ask(client, { verb: 'quota-set', ino, bytes, inodes }), options.wait ? client : undefined, ino);
      });
      if (options.json === true) output.json(set);
      else print(output, [set]);
    });
}

/** Returns the directory's own quota. With `wait`, it resolves only when the existing usage has been counted. */
async function own(answer: QuotaAnswer, wait: ControlClient | undefined, ino: number): Promise<QuotaReport> {
  for (let { quotas } = answer; ;) {
    const [first] = quotas;
    if (first?.directory !== ino)
      throw new OperatingError('ENOENT', 'the quota was cleared, or the directory was removed, while this command ran');
    if (wait === undefined || first.state === 'active') return first;
    await systemClock.sleep(POLL_MS);
    ({ quotas } = await ask(wait, { verb: 'quota-show', ino }));
  }
}

function addShow(quota: Command, { folders, output }: Context): void {
  quota
    .command('show')
    .description('show the quotas that apply to a directory or file, innermost first')
    .argument('<DIR>', 'a directory or file on a mounted pool')
    .option('--json', 'print JSON')
    .addHelpText('after', '\nExample:\n  ostraka quota show /srv/photos/raw\n')
    .action(async (path: string, options: { json?: boolean }) => {
      const { quotas } = await withPath(folders, path, (client, { ino }) => ask(client, { verb: 'quota-show', ino }));
      if (options.json === true) output.json(quotas);
      else if (quotas.length === 0) output.line(`No quota applies to ${path}.`);
      else print(output, quotas);
    });
}

function addList(quota: Command, context: Context): void {
  const { output } = context;
  quota
    .command('list')
    .description('list the quotas of a pool, mounted or not; without NAME, those of all mounted pools')
    .argument('[NAME]', 'the pool')
    .option('--json', 'print JSON')
    .addHelpText('after', '\nExample:\n  ostraka quota list photos\n')
    .action(async (name: string | undefined, options: { json?: boolean }) => {
      const found: QuotaReport[] = [];
      for (const pool of name === undefined ? await mountedPools(context) : [name])
        found.push(...(await withPool(context, pool, 'quota list', all, { quiet: true })));
      if (options.json === true) output.json(found);
      else if (found.length === 0) output.line('There are no quotas. Create one with "ostraka quota set".');
      else print(output, found);
    });
}

async function mountedPools(context: Context): Promise<string[]> {
  const { pools, failure } = await allPools(context);
  // A pool that could not be read must not look like a pool without quotas.
  if (failure !== undefined) process.exitCode = exitCodeOf(failure);
  return pools.filter(({ report }) => report.mountpoint !== null).map(({ report }) => report.pool);
}

async function all(client: ControlClient): Promise<QuotaReport[]> {
  const found: QuotaReport[] = [];
  for (let from: number | null = 0; from !== null;) {
    const page: QuotaAnswer = await ask(client, { verb: 'quota-list', from });
    found.push(...page.quotas);
    from = page.next;
  }
  return found;
}

function addClear(quota: Command, { folders, output }: Context): void {
  quota
    .command('clear')
    .description("remove a directory's quota; its files are not affected")
    .argument('<DIR>', 'a directory on a mounted pool')
    .option('--json', 'print JSON')
    .addHelpText('after', '\nEnclosing and nested quotas stay in force.\n\nExample:\n  ostraka quota clear /srv/photos/raw\n')
    .action(async (dir: string) => {
      const { pool, ino } = await withPath(folders, dir, async (client, found) => {
        await ask(client, { verb: 'quota-clear', ino: found.ino });
        return found;
      });
      output.line(`Removed the quota of ${dir}.`);
      output.result({ pool, path: resolve(dir), directory: ino });
    });
}

async function ask(client: ControlClient, request: Parameters<ControlClient['request']>[0]): Promise<QuotaAnswer> {
  return (await client.request(request)) as QuotaAnswer;
}

function share(used: number, max: number | null): string {
  return max === null ? '-' : max === 0 ? 'full' : `${Math.floor((100 * used) / max)} %`;
}

function print(output: Output, quotas: readonly QuotaReport[]): void {
  const { colours } = output;
  const full = (text: string, used: number, max: number | null): string => (max !== null && used >= max ? colours.red(text) : text);
  output.table(
    ['DIRECTORY', 'BYTES', 'LIMIT', 'USED', 'INODES', 'LIMIT', 'USED', 'STATE'],
    quotas.map((quota) => [
      quota.path,
      formatBytes(quota.bytes_used),
      quota.bytes_limit === null ? '-' : formatBytes(quota.bytes_limit),
      full(share(quota.bytes_used, quota.bytes_limit), quota.bytes_used, quota.bytes_limit),
      String(quota.inodes_used),
      quota.inodes_limit === null ? '-' : String(quota.inodes_limit),
      full(share(quota.inodes_used, quota.inodes_limit), quota.inodes_used, quota.inodes_limit),
      quota.state,
    ]),
    [1, 2, 3, 4, 5, 6],
  );
}
