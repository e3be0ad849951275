/**
 * `ostraka quota`: sets, shows and clears limits on the bytes and inodes of a directory tree, a bucket, an S3 user, a
 * uid or a gid.
 */
import type { FileReference } from '../../../admin/api/paths.js';
import type { DaemonClient } from '../../../admin/operations.js';
import { allPages, directoryQuotas } from '../../../admin/paging.js';
import type { QuotaReport } from '../../../admin/quotas/operations.js';
import { systemClock } from '../../../base/async/clock.js';
import { asOperatingError, OperatingError, refuse } from '../../../base/errors.js';
import { plural } from '../../../base/plural.js';
import { isUnlimited, parseCount } from '../../../base/values/number.js';
import { formatBytes, parseSize } from '../../../base/values/size.js';
import type { QuotaUsage } from '../../../admin/monitoring/api/quota-report.js';
import { isNearlyFull, quotaUsedShare } from '../../../admin/monitoring/api/quota-share.js';
import type { StatusReport } from '../../../admin/monitoring/api/status-report.js';
import { noun, remoteCommand, type CommandSession, createSession } from '../../shared/command.js';
import { forPartitions, inEachPartition } from '../../shared/each-partition.js';
import { allPools } from '../../shared/health.js';
import type { Output, Cell } from '../../shared/output.js';
import { refuseValue, poolPath } from '../../shared/parameters.js';
import { withPath, ON_POOL } from '../../shared/path-on-pool.js';
import { withPool } from '../../shared/with-pool.js';
import { HOLDERS, parseQuotaHolder, type QuotaHolder } from './quota-holders.js';

/** How often to poll while the daemon counts the existing usage. */
const POLL_MS = 200;

/** Returns the parser of a limit, for which null means none. */
function limit(
  parse: (text: string) => number | undefined,
  hint: string,
): (text: string, option: string) => number | null {
  return (text, option) => (isUnlimited(text) ? null : (parse(text) ?? refuseValue(option, text, hint)));
}

type Shown = QuotaReport | QuotaUsage;

interface Limits {
  readonly bytes: number | null | undefined;
  readonly inodes: number | null | undefined;
}

const DIR = { '[DIR]': poolPath('a directory on a mounted pool or in POOL') } as const;

export const quota = noun(
  'quota',
  'limit the bytes and inodes of a directory tree, a bucket, an S3 user, a uid or a gid',
  {
    help: `
A quota limits the bytes, the inodes or both. Bytes are counted without holes
and before redundancy. Every file, directory and symbolic link is one inode.
Older versions and the parts of uploads count too.

An operation that would exceed a quota fails with EDQUOT, "Disk quota exceeded",
or in S3 with QuotaExceeded. A write that has succeeded is stored. Deleting
files and overwriting existing data always work. df on a directory shows its
limit and what is left.

Quotas can be nested and combined, and all that cover a file apply to it. The
root of the mount can have a quota too.

Usage is always exact, even after a crash. "ostraka check" verifies it.`,
    examples: ['set /srv/photos/raw --bytes 10G --inodes 100000', 'set photos --user ann --bytes 50G'],
  },
).of([
  remoteCommand('set', 'set or change the limits of a directory tree, a bucket, an S3 user, a uid or a gid', {
    clusterName: 'whole',
    takes: {
      ...ON_POOL,
      ...DIR,
      ...HOLDERS,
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

The command waits while the existing files are counted. They stay in use, and
the count continues after a crash or an unmount. A file with hard links both
inside and outside DIR counts against the quota.

An S3 user is charged for what the user's keys write, in any bucket. A pool
records who writes an object only since its first quota for a user, a uid or a
gid. A new quota charges a user for the older objects in the user's own buckets.

A rename between quotas moves the usage along. It fails with EXDEV for a tree of
more than 256 inodes that has no quota of its own, and mv then copies instead. A
hard link from one quota into another also fails with EXDEV.`,
    examples: [
      '/srv/photos/raw --bytes 10G --inodes 100000',
      '/srv/photos/raw --inodes none',
      'photos /raw --bytes 10G',
      'photos --bucket scans --bytes 1T',
      'photos --uid 1000 --bytes 50G',
    ],
  }).action(async ({ context }, { pool, dir = '', bytes, inodes, wait = true, ...given }) => {
    if (bytes === undefined && inodes === undefined) {
      refuse('EINVAL', 'no limit is given', 'Give --bytes, --inodes, or both.');
    }
    const holder = await parseQuotaHolder(context, given);
    const limits = { bytes, inodes };
    if (holder === undefined) return setDirectory(context, pool, dir, limits, wait);
    return forHolder(context, async (own) => printSet(own.output, await setHolder(own, holder, limits, wait)));
  }),
  remoteCommand(
    'show',
    'show the quotas of the directories around a path, innermost first, or that of a bucket or an owner',
    {
      clusterName: 'whole',
      takes: { ...ON_POOL, '[DIR]': poolPath('a directory or file on a mounted pool or in POOL'), ...HOLDERS },
      examples: ['/srv/photos/raw', 'photos --user ann'],
    },
  ).action(async ({ context }, { pool, dir = '', ...given }) => {
    const holder = await parseQuotaHolder(context, given);
    if (holder !== undefined) {
      return forHolder(context, async ({ output, read }) => {
        const usage = await read((client) => usageOf(client, holder));
        print(output, usage, `There is no quota for ${holder.kind} ${holder.name}.`);
      });
    }
    const requestFor = (place: FileReference) => ({ verb: 'quota-show', ...place }) as const;
    await withPath(context, pool, dir, requestFor, async ({ session, client, place }) => {
      const { quotas } = await client.request(requestFor(place));
      print(session.output, quotas, `No quota applies to ${dir}.`);
    });
  }),
  remoteCommand('list', 'list the quotas of a pool, mounted or not; without NAME, those of all mounted pools', {
    clusterName: 'whole',
    takes: { '[NAME]': 'the pool', '--all': 'with --json: add the quotas that have no path, as the table does' },
    examples: ['photos', 'photos --all --json'],
  }).action(async ({ context, output, remote, title }, { pool, all: wantsAll = !output.wantsJson }) => {
    const read = async (client: DaemonClient): Promise<readonly Shown[]> =>
      wantsAll ? allQuotas(client, output) : directoryQuotas(client);
    const empty = 'There are no quotas. Create one with "ostraka quota set".';
    if (pool !== undefined) {
      const show = async (own: CommandSession, client: DaemonClient): Promise<void> =>
        print(own.output, await read(client), empty);
      return forPartitions(context, { verb: 'quota-list', from: 0 }, show, { quiet: true });
    }
    const found: Shown[] = [];
    const isShown = ({ mountpoint }: StatusReport): boolean => mountpoint !== null || remote !== undefined;
    const reports = await allPools(context, true);
    const names = reports.filter(isShown).map((each) => each.pool);
    for (const name of names) {
      const quotas = await withPool(context, name, title, read, { quiet: true });
      found.push(...quotas);
    }
    print(output, found, empty);
  }),
  remoteCommand('clear', 'remove a quota; the files are not affected', {
    clusterName: 'whole',
    takes: { ...ON_POOL, ...DIR, ...HOLDERS },
    help: 'Enclosing and nested quotas stay in force.',
    examples: ['/srv/photos/raw', 'photos --bucket scans'],
  }).action(async ({ context }, { pool: named, dir = '', ...given }) => {
    const holder = await parseQuotaHolder(context, given);
    if (holder !== undefined) return forHolder(context, (own) => clearHolder(own, holder));
    const requestFor = (place: FileReference) => ({ verb: 'quota-clear', ...place }) as const;
    await withPath(context, named, dir, requestFor, async ({ session: { output }, client, pool, place, path }) => {
      const { directory = place.ino } = await client.request(requestFor(place));
      output.line(`Removed the quota of ${dir}.`);
      output.result({ pool, path, directory });
    });
  }),
]);

function printSet(output: Output, set: Shown): void {
  if (output.wantsJson) output.json(set);
  else print(output, [set], '');
}

/** Partition 0 answers for the whole cluster. */
function forHolder(session: CommandSession, work: (session: CommandSession) => Promise<void>): Promise<void> {
  const whole = session.whole && { ...session.whole, partitions: 1 };
  return whole === undefined ? work(session) : inEachPartition(createSession({ ...session, whole }), work);
}

function setDirectory(
  session: CommandSession,
  pool: string | undefined,
  dir: string,
  limits: Limits,
  wait: boolean,
): Promise<void> {
  const requestFor = (place: FileReference) => ({ verb: 'quota-set', ...place, ...limits }) as const;
  return withPath(session, pool, dir, requestFor, async ({ session: { output }, client, place, isDirectory }) => {
    if (isDirectory === false) {
      throw new OperatingError('ENOTDIR', `${dir} is not a directory`, {
        path: dir,
        hint: 'Only a directory can have a quota.',
      });
    }

    const set = await client.request(requestFor(place));
    // The directory's own quota is the innermost one.
    let own = set.quotas[0];
    const ino = place.ino ?? own?.directory;
    while (own !== undefined && own.directory === ino) {
      if (!wait || own.state === 'active') return printSet(output, own);
      await systemClock.sleep(POLL_MS);
      const shown = await client.request({ verb: 'quota-show', ino });
      own = shown.quotas[0];
    }
    return refuse('ENOENT', 'the quota was cleared, or the directory was removed, while this command ran');
  });
}

async function usageOf(client: DaemonClient, { kind, name }: QuotaHolder): Promise<readonly QuotaUsage[]> {
  const { items } = await client.request({ verb: 'quota-usage', after: '', kind, name });
  return items;
}

function setHolder(
  { open, output }: CommandSession,
  holder: QuotaHolder,
  limits: Limits,
  wait: boolean,
): Promise<QuotaUsage> {
  const work = async (client: DaemonClient): Promise<QuotaUsage> => {
    if (holder.kind === 'bucket') await client.request({ verb: 'quota-set', bucket: holder.name, ...limits });
    else await client.request({ verb: 'quota-owner-set', ...holder.fields, ...limits });
    for (;;) {
      const [own] = await usageOf(client, holder);
      if (own === undefined) refuse('ENOENT', 'the quota was cleared while this command ran');
      if (!wait || own.state !== 'counting') return own;
      output.progress('Counting', { details: [plural(own.inodes_used, 'inode'), formatBytes(own.bytes_used)] });
      await systemClock.sleep(POLL_MS);
    }
  };
  return open(work, { quiet: { verb: 'quota-owner-set' } }).finally(() => output.endProgress());
}

async function clearHolder({ send, output, pool }: CommandSession, { kind, name, fields }: QuotaHolder): Promise<void> {
  if (kind === 'bucket') {
    await send({ verb: 'quota-clear', bucket: name });
  } else {
    const { cleared } = await send({ verb: 'quota-owner-clear', ...fields });
    if (!cleared) refuse('ENOENT', `${kind} ${name} has no quota`, '"ostraka quota list" shows all quotas.');
  }
  output.line(`Removed the quota of ${kind} ${name}.`);
  output.result({ pool, kind, name });
}

async function allQuotas(client: DaemonClient, output: Output): Promise<Shown[]> {
  const directories = await directoryQuotas(client);
  const buckets = new Set(directories.map(({ bucket }) => bucket));
  const others = await allPages(client, 'quota-usage').catch((thrown: unknown) => {
    const { code, message } = asOperatingError(thrown);
    // The scope of a token may lack this operation.
    if (code !== 'EACCES') throw thrown;
    output.warning(`only the quotas of directories are listed: ${message}`);
    return [];
  });
  return [...directories, ...others.filter(({ kind, name }) => kind !== 'bucket' || !buckets.has(name))];
}

function print(output: Output, quotas: readonly Shown[], empty: string): void {
  const cells = (used: number, max: number | null, format: (value: number) => string): Cell[] => {
    if (max === null) return [format(used), null, null];
    const share = max === 0 ? 'full' : `${Math.floor((100 * used) / max)} %`;
    return [format(used), format(max), used >= max ? output.colours.red(share) : share];
  };
  const holder = (each: Shown): string => {
    if ('kind' in each) return `${each.kind} ${each.name}`;
    return each.bucket === undefined ? each.path : `${each.path} (bucket ${each.bucket})`;
  };
  const state = (each: Shown): string => {
    if (each.state !== 'active' || !isNearlyFull(each)) return each.state;
    return quotaUsedShare(each) >= 1 ? output.colours.red('full') : output.colours.yellow('nearly full');
  };
  const rowOf = (each: Shown): Cell[] => [
    holder(each),
    ...cells(each.bytes_used, each.bytes_limit, formatBytes),
    ...cells(each.inodes_used, each.inodes_limit, String),
    state(each),
  ];
  const first = quotas.some((each) => 'kind' in each) ? 'QUOTA' : 'DIRECTORY';
  output.list(
    quotas,
    empty,
    [first, 'BYTES', 'LIMIT', 'USED', 'INODES', 'LIMIT', 'USED', 'STATE'],
    rowOf,
    [1, 2, 3, 4, 5, 6],
  );
}
