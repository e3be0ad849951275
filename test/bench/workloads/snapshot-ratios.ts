/**
 * Compares the same work on live files and on a snapshot, within one run. The snapshot is read twice: where the live
 * files are unchanged, and where they have been removed, so that it consists of saved rows.
 */
import { mkdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { ControlClient } from '../../../src/admin/socket/control-client.js';
import { processorSeconds, rest } from '../measure-group.js';
import { markdownTable } from '../reports/markdown.js';
import type { Ostraka } from '../subjects/ostraka.js';
import { measure, type Measurement } from './client.js';
import { percentile } from './user.js';
import { dropKernelCaches } from './workloads.js';

export interface RatioOptions {
  readonly client: string;
  readonly files: number;
  readonly bigMiB: number;
  readonly rounds: number;
}

interface Read {
  readonly label: string;
  /** The step runs once before it is measured, and the kernel keeps its caches. */
  readonly warm?: boolean;
  readonly args: (tree: string) => readonly (string | number)[];
}

const DIRECTORIES = 50;
const LIMIT_SECONDS = 600;
/** The packer starts two seconds after the last write. */
const PACKING_MS = 2500;
const COMMIT_MS = 1100;

function readsOf({ files, bigMiB }: RatioOptions): Read[] {
  const stat: Read['args'] = (tree) => ['stat', join(tree, 'small'), 0, files, DIRECTORIES, 0];
  const small: Read['args'] = (tree) => ['read-files', join(tree, 'small'), 0, files, DIRECTORIES, 1];
  return [
    { label: 'stat, cold', args: stat },
    { label: 'stat, warm', args: stat, warm: true },
    { label: 'listing, cold', args: (tree) => ['list', join(tree, 'small'), files + DIRECTORIES] },
    { label: 'small read, cold', args: small },
    { label: 'small read, warm', args: small, warm: true },
    { label: 'big read, cold, MiB', args: (tree) => ['read', join(tree, 'big'), bigMiB, 1] },
    { label: '4K random read', args: (tree) => ['random-read', join(tree, 'big'), bigMiB, 1, 8 * bigMiB, 1] },
  ];
}

const rateOf = ({ operations, seconds }: Measurement): number => operations / seconds;

/** Returns the cells of a row. Each round has the live measurement first. */
function cellsOf(rounds: readonly (readonly Measurement[])[]): string[] {
  const median = (of: (round: readonly Measurement[]) => number[], at: number): number =>
    percentile(
      rounds.map((round) => of(round)[at] ?? NaN),
      0.5,
    );
  const rates = (round: readonly Measurement[]): number[] => round.map(rateOf);
  const ratios = (round: readonly Measurement[]): number[] => rates(round).map((rate, _, [live = NaN]) => rate / live);
  const costs = (round: readonly Measurement[]): number[] =>
    round.map((each) => (1e6 * each.daemonSeconds) / each.operations);
  const columns = [...(rounds[0] ?? []).keys()];
  return [
    ...columns.map((at) => (at === 0 ? median(rates, at).toFixed(0) : median(ratios, at).toFixed(2))),
    columns.map((at) => median(costs, at).toFixed(0)).join(', '),
  ];
}

export async function measureRatios(subject: Ostraka, daemon: ControlClient, options: RatioOptions): Promise<void> {
  const { client, files, bigMiB, rounds } = options;
  const pids = await subject.pids();
  const run = (args: readonly (string | number)[]): Promise<Measurement> =>
    measure(client, pids, LIMIT_SECONDS, args.map(String));
  const create = async (folder: string): Promise<void> => {
    await mkdir(folder, { recursive: true });
    await run(['create', folder, 0, files, DIRECTORIES]);
  };
  /** The processor time includes the work that the daemon defers. */
  const unlink = async (folder: string): Promise<Measurement> => {
    const before = await processorSeconds(pids);
    const found = await run(['unlink', folder, 0, files, DIRECTORIES]);
    await rest(pids, COMMIT_MS);
    return { ...found, daemonSeconds: (await processorSeconds(pids)) - before };
  };

  const kept = join(subject.folder, 'kept');
  const removed = join(subject.folder, 'removed');
  const young = join(subject.folder, 'young');
  const snapshot = join(subject.folder, '.ostraka/snapshots/read');
  for (const tree of [kept, removed]) {
    await create(join(tree, 'small'));
    await run(['write', join(tree, 'big'), bigMiB]);
  }
  await daemon.request({ verb: 'snapshot-create', name: 'read' });
  await rm(removed, { recursive: true });
  await rest(pids, PACKING_MS);
  const rows: string[][] = [];
  for (const { label, warm, args } of readsOf(options)) {
    const found: Measurement[][] = Array.from({ length: rounds }, () => []);
    for (const round of found) {
      for (const tree of [kept, join(snapshot, 'kept'), join(snapshot, 'removed')]) {
        await (warm === true ? run(args(tree)) : dropKernelCaches());
        round.push(await run(args(tree)));
      }
    }
    rows.push([label, ...cellsOf(found)]);
  }
  process.stdout.write(markdownTable(['Read', 'live, /s', '× unchanged', '× removed', 'CPU, µs'], rows));

  const unlinks: Measurement[][] = [];
  for (let round = 0; round < rounds; round++) {
    await create(removed);
    await daemon.request({ verb: 'snapshot-create', name: `unlink${round}` });
    await create(young);
    await rest(pids, PACKING_MS);
    const both = [];
    for (const tree of [young, removed]) {
      await run(['stat', tree, 0, files, DIRECTORIES, 0]);
      both.push(await unlink(tree));
      await rm(tree, { recursive: true });
    }
    unlinks.push(both);
  }
  process.stdout.write(
    '\n' + markdownTable(['Change', 'new files, /s', '× in a snapshot', 'CPU, µs'], [['unlink', ...cellsOf(unlinks)]]),
  );
}
