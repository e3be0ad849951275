/**
 * `npm run bench -- s3` compares Ostraka's S3 server with MinIO and SeaweedFS, and measures its listing pages, memory,
 * authorisation and events.
 */
import { mkdir, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { Command, InvalidArgumentError } from 'commander';
import { packageRoot } from '../../src/base/package-root.js';
import type { Teardown } from '../support/pool.js';
import { S3Pool } from '../support/s3-pool.js';
import { markdownTable } from './reports/markdown.js';
import { measureAccess } from './s3/access.js';
import { compare, rounded, tablesOf } from './s3/rates.js';
import { clientOf, SERVER_NAMES, serverNamed, type Running } from './s3/servers.js';
import { measureWebhook } from './s3/webhook.js';
import { measureMemory, measurePages, ROWS } from './s3/workloads.js';
import { RotatingDisks } from './subjects/rotating-pool.js';
import { withTeardown } from './subjects/teardown.js';

const MiB = 1024 ** 2;
const PARTS = ['rates', 'pages', 'memory', 'access', 'webhook'];

const within = (min: number, max: number) => (text: string) => {
  if (/^\d+$/.test(text) && Number(text) >= min && Number(text) <= max) return Number(text);
  throw new InvalidArgumentError(`Give a number from ${min} to ${max}.`);
};
const among =
  (names: readonly string[], known = (name: string) => names.includes(name)) =>
  (text: string) => {
    if (text.split(',').every(known)) return text.split(',');
    throw new InvalidArgumentError(`Give some of ${names.join(',')}.`);
  };
const serverNames = among([...SERVER_NAMES, 'ostraka@CHECKOUT'], (name) => serverNamed(name) !== undefined);

const options = new Command('npm run bench -- s3')
  .option('--only <PART,...>', 'what to measure', among(PARTS), PARTS)
  .option(
    '--servers <NAME,...>',
    'the servers to compare; ostraka@CHECKOUT is another checkout',
    serverNames,
    SERVER_NAMES,
  )
  .option('--rows <ROW,...>', 'the rows of the comparison', among(ROWS), [...ROWS])
  .option('--rounds <N>', 'rounds of the comparison', within(1, 20), 3)
  .option('--small <N>', 'objects of 4 KiB in a round', within(1, 100_000), 4000)
  .option('--large <N>', 'objects of 64 MiB in a round', within(1, 64), 8)
  .option('--large-connections <N>', 'connections for the objects of 64 MiB', within(1, 64), 4)
  .option('--keys <N>', 'keys in the largest bucket whose pages are timed', within(1000, 1_000_000), 100_000)
  .option('--put-mib <N>', 'the size of the single PUT whose memory is measured', within(1, 5120), 5120)
  .option('--parallel-mib <N>', 'the size of each of the 64 parallel PUTs', within(1, 1024), 64)
  .option('--rotating', 'compare the rates on models of rotating disks, and count the work of those')
  .option('--json <FILE>', 'where to write the results', join(packageRoot, 'bench-results', 's3.json'))
  .parse()
  .opts<
    Record<'only' | 'servers' | 'rows', string[]> &
      Record<'rounds' | 'small' | 'large' | 'largeConnections' | 'keys' | 'putMib' | 'parallelMib', number> & {
        json: string;
        rotating?: boolean;
      }
  >();

const report: Record<string, unknown> = { options };
const note = (text: string): boolean => process.stderr.write(`${text}\n`);
const print = (head: readonly string[], rows: readonly (readonly string[])[]): boolean =>
  process.stdout.write(`\n${markdownTable(head, rows)}\n`);

async function rates(t: Teardown): Promise<unknown> {
  const servers = new Map<string, Running>();
  for (const name of options.servers) {
    const server = serverNamed(name);
    if (server?.lacking() !== false) {
      note(`${name} is skipped: ${server?.lacking()}`);
      continue;
    }
    const disks = options.rotating === true ? new RotatingDisks(t) : undefined;
    const running = await server.start(t, disks?.attach);
    servers.set(name, disks === undefined ? running : { ...running, diskCounts: () => disks.counts() });
  }
  const comparison = await compare(servers, options);
  for (const table of tablesOf(servers, comparison)) process.stdout.write(`\n${table}\n`);
  report.processorTimes = comparison.processorTimes;
  report.diskCounts = comparison.diskCounts;
  return comparison.rates;
}

async function pages(t: Teardown): Promise<unknown> {
  note(`filling a bucket with ${rounded(options.keys)} keys`);
  const results = await measurePages(clientOf(await S3Pool.create(t, { mounted: false })), options.keys);
  print(
    ['Keys in the bucket', 'A page of 1,000 keys, ms'],
    results.map(({ keys, pageMs }) => [rounded(keys), pageMs.toFixed(1)]),
  );
  return results;
}

async function memory(t: Teardown): Promise<unknown> {
  note('measuring memory');
  const s3 = await S3Pool.create(t, { mounted: false });
  const results: { uploads: number; mib: number; peakBytes: number }[] = [];
  for (const [uploads, mib] of [[1, options.putMib] as const, [64, options.parallelMib] as const]) {
    results.push({ uploads, mib, peakBytes: await measureMemory(s3, uploads, mib * MiB) });
  }
  print(
    ['PUT, then GET', 'Peak memory of all processes, MiB'],
    results.map(({ uploads, mib, peakBytes }) => [`${uploads} × ${rounded(mib)} MiB`, rounded(peakBytes / MiB)]),
  );
  return results;
}

async function access(t: Teardown): Promise<unknown> {
  note('measuring authorisation');
  const results = await measureAccess(t, options.rounds, options.small);
  print(
    ['GET 4 KiB, allowed by', 'Per second', 'Ratio', 'Authorisation, µs', 'Share of a GET, %'],
    results.map(({ allowedBy, rate, ratio, decisionMicroseconds: time }) => [
      allowedBy,
      rounded(rate),
      ratio.toFixed(2),
      ...(time === undefined ? ['', ''] : [time.toFixed(1), ((time * rate) / 10_000).toFixed(1)]),
    ]),
  );
  return results;
}

async function webhook(t: Teardown): Promise<unknown> {
  note('measuring notifications');
  const results = await measureWebhook(t, options.rounds, options.small);
  print(
    ['PUT 4 KiB, with the webhook', 'Per second', 'Ratio'],
    results.map((each) => [each.webhook, rounded(each.rate), each.ratio.toFixed(2)]),
  );
  return results;
}

for (const [part, measure] of Object.entries({ rates, pages, memory, access, webhook })) {
  if (options.only.includes(part)) report[part] = await withTeardown<unknown>(measure);
}
await mkdir(dirname(options.json), { recursive: true });
await writeFile(options.json, `${JSON.stringify(report, undefined, 2)}\n`);
