/** What the operator asks of the whole cluster. Each check asks the partitions one by one, and so trusts no fan-out. */
import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { DAY_MS } from '../../../src/base/limits.js';
import type { Dice } from '../dice.js';
import { type ClusterWorld, PARTITIONS } from './world.js';

export interface Wish {
  /** The words of the command, and the same request over HTTP. */
  readonly words: string;
  readonly request: { readonly verb: string } & Record<string, unknown>;
  /** Tells for each partition, key or host whether the request has taken effect there. */
  readonly effects: () => Promise<boolean[]>;
  /** With this error, a repeated request says that some partitions have done the work already. */
  readonly repeated?: RegExp;
  readonly finish?: () => Promise<unknown>;
}

/** It runs while the cluster is healthy. @param name no other step has it */
type Prepare = (world: ClusterWorld, dice: Dice, name: string) => Promise<Wish>;

function inEach<T>({ cluster }: ClusterWorld, words: string, holds: (answer: T) => boolean): () => Promise<boolean[]> {
  return () =>
    Promise.all(
      PARTITIONS.map(async (partition) => holds(await cluster.json<T>(words.replace('big', `big.${partition}`)))),
    );
}

const hasName = (name: string) => (all: { name: string }[]) => all.some((each) => each.name === name);
const nowSeconds = (): number => Math.floor(Date.now() / 1000);

export const WISHES: Readonly<Record<string, Prepare>> = {
  'snapshot create': async (world, _, name) => ({
    words: `snapshot create big ${name}`,
    request: { verb: 'snapshot-create', name, all_partitions: true },
    effects: inEach(world, 'snapshot list big', hasName(name)),
    repeated: /exists/,
    finish: () => world.run(`snapshot delete big ${name}`),
  }),
  async 'snapshot delete'(world, _, name) {
    await world.run(`snapshot create big ${name}`);
    return {
      words: `snapshot delete big ${name}`,
      request: { verb: 'snapshot-delete', name, all_partitions: true },
      effects: inEach<{ name: string }[]>(world, 'snapshot list big', (all) => !hasName(name)(all)),
    };
  },
  async 'snapshot restore'(world, _, name) {
    await world.writeOwnKeys(name);
    await world.run(`snapshot create big ${name}`);
    await world.writeOwnKeys('overwritten');
    return {
      words: `snapshot restore big ${name} /roaming`,
      request: { verb: 'snapshot-restore', name, path: ['roaming'], to: ['roaming'], all_partitions: true },
      effects: async () => (await world.readOwnKeys()).map((text) => text === name),
      finish: () => world.run(`snapshot delete big ${name}`),
    };
  },
  async 'snapshot schedule'(world, dice) {
    const yearly = dice.between(1, 900);
    return {
      words: `snapshot schedule big --yearly ${yearly}`,
      request: { verb: 'snapshot-schedule', counts: { yearly }, all_partitions: true },
      effects: inEach<{ yearly: number }>(world, 'snapshot schedule big', (found) => found.yearly === yearly),
      finish: () => world.run('snapshot schedule big --off'),
    };
  },
  'class define': async (world, _, name) => ({
    words: `class define big ${name}`,
    request: { verb: 'class-define', name },
    effects: inEach(world, 'class list big', hasName(name.toUpperCase())),
    finish: () => world.run(`class remove big ${name}`),
  }),
  async 'quota set'(world, dice) {
    const inodes = dice.between(100_000, 900_000);
    return {
      words: `quota set big / --inodes ${inodes}`,
      request: { verb: 'quota-set', path: '/', inodes, all_partitions: true },
      effects: inEach<{ inodes_limit: number }[]>(world, 'quota list big', (all) => all[0]?.inodes_limit === inodes),
      finish: () => world.run('quota clear big /'),
    };
  },
  async scrub(world) {
    await world.run('scrub big --status --watch');
    const since = nowSeconds();
    return {
      words: 'scrub big',
      request: { verb: 'job', kind: 'scrub', action: 'start', all_partitions: true },
      effects: inEach<{ job: { started_at: number | null } }>(
        world,
        'scrub big --status --watch',
        ({ job }) => (job.started_at ?? 0) >= since,
      ),
    };
  },
  async 'backup run'(world) {
    const since = nowSeconds();
    return {
      words: 'backup run big far',
      request: { verb: 'backup-run', name: 'far', all_partitions: true },
      effects: inEach<{ at: number }[]>(world, 'backup list big far', (points) => points.some(({ at }) => at >= since)),
      finish: () => world.run(`backup list --from ${world.machines.root}/vault`),
    };
  },
  async "a store's setting"({ cluster }, dice) {
    const host = dice.pick(cluster.hosts);
    const days = dice.between(11, 29);
    const isSet = async (each: string): Promise<boolean> =>
      (await readFile(join(cluster.machines.folder(each), 'config/big-store.json'), 'utf8')).includes(
        String(days * DAY_MS),
      );
    return {
      words: `settings big@${host} scrub-interval=${days}d`,
      request: { verb: 'scrub-schedule', days, on_host: host },
      async effects() {
        for (const other of cluster.hosts) assert(other === host || !(await isSet(other)), `it has changed ${other}`);
        return [!cluster.hosts.includes(host) || (await isSet(host))];
      },
      finish: () => cluster.run(cluster.first, `settings big@${host} scrub-interval=30d`, true),
    };
  },
};
