/**
 * Generates histories, which are lists of steps, from a seed. Each step has its own seed, so a failing history can be
 * shrunk by leaving steps out.
 */
import { must } from '../../src/base/assert.js';
import { seededRandom, type Random } from '../../src/base/async/clock.js';
import { DEDUP_IDLE_MS, DEDUP_PAUSE_MS } from '../../src/pool/jobs/dedup-starter.js';
import { operationWeights, type Operation } from './clients/client.js';
import { dedupWeights, type DedupRequest } from './dedup-requests.js';
import { faultWeights, type Fault } from './world/faults.js';
import type { DiskChangeName, JobName } from './operator.js';
import type { JobAction } from '../../src/pool/jobs/jobs.js';
import type { SnapshotOperation } from './clients/snapshot-client.js';
import { HOUR_MS } from './clients/target-client.js';
import { versionWeights, type BucketKind, type VersionOperation } from './clients/version-client.js';
import type { Shape } from './world/shape.js';

export type Step =
  /** One operation of a client; the next step comes `afterMs` later, answered or not. */
  | {
      readonly kind: 'operation';
      readonly client: number;
      readonly operation: Operation;
      readonly seed: number;
      readonly afterMs: number;
    }
  /** One operation of the S3 client. */
  | { readonly kind: 'objects'; readonly seed: number; readonly afterMs: number }
  /** One change of the users, groups, roles, policies and keys. */
  | { readonly kind: 'accounts'; readonly seed: number; readonly afterMs: number }
  | { readonly kind: 'replicas'; readonly seed: number; readonly afterMs: number }
  /** A change in a bucket whose changes go to targets, or an outage of those. */
  | { readonly kind: 'targets'; readonly seed: number; readonly afterMs: number }
  /** The operator defines, removes or sets a storage class, or groups disks. */
  | { readonly kind: 'classes'; readonly seed: number; readonly afterMs: number }
  | { readonly kind: 'dedup'; readonly request: DedupRequest; readonly seed: number; readonly afterMs: number }
  | {
      readonly kind: 'snapshots';
      readonly operation: SnapshotOperation;
      readonly seed: number;
      readonly afterMs: number;
    }
  | { readonly kind: 'versions'; readonly operation: VersionOperation; readonly seed: number; readonly afterMs: number }
  | { readonly kind: 'fault'; readonly fault: Fault; readonly seed: number }
  /**
   * The daemon dies, or the power goes, and takes disks with it for a while; so it does again while it recovers, after
   * so many ms each.
   */
  | {
      readonly kind: 'crash';
      readonly power: boolean;
      /** All disks lose their unsynced data while the machine keeps running. */
      readonly enclosure?: boolean;
      /** The crash comes at the moment when everything is reported durable, if that happens soon. */
      readonly onceDurable?: boolean;
      readonly losses?: readonly number[];
      readonly again: readonly { readonly afterMs: number; readonly power: boolean }[];
    }
  /** The operator starts a job, or pauses, resumes or cancels one. */
  | {
      readonly kind: 'job';
      readonly job: JobName;
      readonly action: JobAction;
      readonly rate?: number;
      readonly afterMs: number;
    }
  /** The operator changes the disks of the pool. */
  | { readonly kind: 'disks'; readonly change: DiskChangeName; readonly seed: number; readonly afterMs: number }
  /** What is left in sparse blobs and in many pieces is put in order, as it is now and then. */
  | { readonly kind: 'repack'; readonly afterMs: number }
  /** The pool is unmounted, checked and repaired, and mounted again. */
  | { readonly kind: 'repair' }
  /** Another host takes the pool over, while the old process keeps running for `forMs` and may receive writes. */
  | { readonly kind: 'takeOver'; readonly forMs: number; readonly writes?: number }
  /** A copy of the pool returns to its newest index backup. */
  | { readonly kind: 'goBack' }
  /** A stop and a start in order. */
  | { readonly kind: 'restart' }
  /** All disks return, and time passes until the pool is healthy. */
  | { readonly kind: 'calm' };

export interface History {
  /** The S3 clients use the stores of worker processes, which are killed now and then. */
  readonly workers?: boolean;
  readonly seed: number;
  readonly shape: Shape;
  readonly clients: number;
  readonly steps: readonly Step[];
  /** The bucket for the steps on versions. By default it is versioned. */
  readonly bucket?: BucketKind;
}

export const STEPS = 120;

/**
 * One of so many seeds has a long history in which little goes wrong: mistakes that only many operations lead to show
 * there, and what drifts slowly. An odd number, for the world of every other seed is another one.
 */
const LONG_EVERY = 21;
export const LONG_STEPS = 1000;
const isLong = (seed: number): boolean => seed % LONG_EVERY === 0;

const jobWeights: readonly (readonly [JobName, number])[] = [
  ['scrub', 5],
  ['heal', 2],
  ['rebalance', 4],
  ['check', 3],
  ['snapshot', 2],
  ['drain', 1],
];

const actionWeights: readonly (readonly [JobAction, number])[] = [
  ['start', 6],
  ['pause', 1],
  ['resume', 1],
  ['cancel', 1],
];

const changeWeights: readonly (readonly [DiskChangeName, number])[] = [
  ['add', 4],
  ['drain', 4],
  ['cancelDrain', 1],
  ['replace', 4],
  ['remove', 3],
];

const shapes: readonly Pick<Shape, 'disks' | 'code'>[] = [
  { disks: 4, code: { k: 2, m: 1 } },
  { disks: 4, code: { k: 2, m: 2 } },
  { disks: 5, code: { k: 3, m: 2 } },
  { disks: 3, code: { k: 2, m: 1 } },
  { disks: 2, code: { k: 1, m: 1 } },
  { disks: 6, code: { k: 4, m: 2 } },
  { disks: 6, code: { k: 2, m: 2 } },
];

function weighted<T>(random: Random, choices: readonly (readonly [T, number])[]): T {
  let dice = random.below(choices.reduce((sum, [, weight]) => sum + weight, 0));
  for (const [choice, weight] of choices) {
    if (dice < weight) return choice;
    dice -= weight;
  }
  throw new RangeError('no choice');
}

type Kinds = readonly (readonly [Step['kind'], number])[];

/** Some histories are without faults of disks, some full of them; every third operation waits for nothing. */
function kindsOf(random: Random): Kinds {
  const faultsIn100 = must([0, 2, 5, 10][random.below(4)], 'there are some');
  const crashesIn100 = must([0, 1, 3, 6][random.below(4)], 'there are some');
  const jobsIn100 = must([0, 2, 4][random.below(3)], 'there are some');
  const disksIn100 = must([0, 1, 3][random.below(3)], 'there are some');
  return [
    ['operation', 1000 - 10 * (faultsIn100 + crashesIn100 + jobsIn100 + disksIn100)],
    ['job', 10 * jobsIn100],
    ['disks', 10 * disksIn100],
    ['repair', jobsIn100],
    ['fault', 10 * faultsIn100],
    ['crash', 10 * crashesIn100],
    ['takeOver', crashesIn100],
    ['restart', 2 * crashesIn100],
    ['calm', 1 + crashesIn100 + faultsIn100],
  ];
}

const kindsWhenLong: Kinds = [
  ['operation', 2000],
  ['repack', 10],
  ['job', 4],
  ['restart', 2],
  ['crash', 2],
  ['calm', 2],
];

/** The history of a seed. */
export function historyOf(seed: number, steps = isLong(seed) ? LONG_STEPS : STEPS): History {
  const random = seededRandom(Math.imul(seed, 0x9e3779b1) ^ 0x1234567);
  const shape = {
    ...must(shapes[random.below(shapes.length)], 'there are some'),
    durability: random.below(5) === 0 ? 'close' : 'interval',
    capacityMiB: random.below(3) === 0 ? 32 : 512,
    // Such as are worth emptying.
    ...(isLong(seed) && { segmentKiB: 1024 }),
  } as const;
  const clients = 1 + random.below(3);
  const kinds = isLong(seed) ? kindsWhenLong : kindsOf(random);
  const made: Step[] = [];
  while (made.length < steps) {
    const next = step(random, weighted(random, kinds), clients);
    // What is committed and not durable is lost with the caches of disks: there shall be some.
    if (next.kind === 'crash' && next.enclosure === true) {
      for (let client = 0; client < clients; client++) {
        made.push({
          kind: 'operation',
          client,
          operation: 'save',
          seed: random.below(2 ** 31),
          afterMs: 10 + random.below(50),
        });
      }
    }
    made.push(next);
  }
  const mixed = withSnapshots(seed, withObjects(seed, withPieces(seed, withQuotas(seed, made))));
  const additions = [
    withVersions,
    withReplicas,
    withAccounts,
    withClasses,
    withEncoding,
    withBackups,
    withDedup,
    withDestinations,
    withPurges,
  ];
  const plain = { seed, shape, clients, steps: mixed, workers: seed % 2 === 0 };
  return additions.reduce<History>((history, add) => add(history), seed % 7 === 5 ? withQuickRebuilds(plain) : plain);
}

/** The setting has started a run when the pool has been idle for this long. */
export const AUTOMATIC_DEDUP_MS = DEDUP_PAUSE_MS + DEDUP_IDLE_MS;

/** The seeds in regressions.test.ts have other remainders, and so keep the timing for which they were chosen. */
const hasDedup = (seed: number): boolean => seed % 5 === 2;

/**
 * In every fifth history, makes content repeat and adds requests about deduplication. A run starts just before half of
 * the crashes.
 */
function withDedup(history: History): History {
  if (!hasDedup(history.seed)) return history;
  const random = seededRandom(Math.imul(history.seed, 0x7feb352d) ^ 0x428a2f98);
  const ask = (request: DedupRequest, afterMs: number): Step => ({
    kind: 'dedup',
    request,
    seed: random.below(2 ** 31),
    afterMs,
  });
  const steps = history.steps.flatMap((each): readonly Step[] => {
    // A run that reaches its end writes a new backup.
    if (each.kind === 'goBack') return [ask('slowRun', 1000), ask('cancel', 0), each];
    if (each.kind === 'crash' || each.kind === 'takeOver') {
      return random.below(2) === 0 ? [ask('run', random.below(100)), each] : [each];
    }
    if (each.kind !== 'operation') return [each];
    if (each.operation === 'create' || each.operation === 'save') return [{ ...each, operation: 'duplicate' }];
    if (random.below(isLong(history.seed) ? 50 : 10) !== 0) return [each];
    const request = weighted(random, dedupWeights);
    return [ask(request, request === 'on' ? AUTOMATIC_DEDUP_MS : random.below(random.below(2) === 0 ? 30 : 300)), each];
  });
  return { ...history, shape: { ...history.shape, duplicates: true }, steps };
}

/** Gives a history a spare disk, and a `rebuild-after` that ordinary faults outlast. */
export function withQuickRebuilds(history: History): History {
  const { shape } = history;
  return {
    ...history,
    shape: { ...shape, disks: Math.max(shape.disks, shape.code.k + shape.code.m + 1), rebuildAfterMs: 1000 },
  };
}

/**
 * In every fourth history, adds changes that go to targets. One comes just before each crash, and a few are followed by
 * an hour.
 */
function withDestinations(history: History): History {
  if (history.seed % 4 !== 2) return history;
  const random = seededRandom(Math.imul(history.seed, 0x1b873593) ^ 0x5be0cd19);
  const hourAt = history.seed % 64 === 18 ? random.below(history.steps.length) : -1;
  const steps = history.steps.flatMap((each, at): readonly Step[] => {
    if (at !== hourAt && each.kind !== 'crash' && random.below(isLong(history.seed) ? 10 : 3) !== 0) return [each];
    const afterMs = at === hourAt ? HOUR_MS : random.below(random.below(2) === 0 ? 30 : 300);
    return [{ kind: 'targets', seed: random.below(2 ** 31), afterMs }, each];
  });
  return { ...history, steps };
}

/**
 * In a history that rewrites data, adds an index backup after a third of the steps, and a return to it after two
 * thirds.
 */
function withBackups(history: History): History {
  const { steps } = history;
  if (!hasDedup(history.seed) && !steps.some(({ kind }) => kind === 'classes' || kind === 'repack')) return history;
  const third = Math.floor(steps.length / 3);
  const backup: Step = { kind: 'job', job: 'snapshot', action: 'start', afterMs: 0 };
  return { ...history, steps: steps.toSpliced(2 * third, 0, { kind: 'goBack' }).toSpliced(third, 0, backup) };
}

/**
 * Encrypts and compresses the pool of about every other history, and of each one that has both classes and snapshots.
 */
function withEncoding(history: History): History {
  const random = seededRandom(Math.imul(history.seed, 0x3243f6a9) ^ 0x1f83d9ab);
  const hasBoth = ['classes', 'snapshots'].every((wanted) => history.steps.some(({ kind }) => kind === wanted));
  return hasBoth || random.below(9) < 4 ? { ...history, shape: { ...history.shape, encoded: true } } : history;
}

/**
 * In every third history, adds requests about storage classes and their conversion. One comes just before each crash.
 */
function withClasses(history: History): History {
  const random = seededRandom(Math.imul(history.seed, 0x2545f491) ^ 0x510e527f);
  if (random.below(3) !== 0) return history;
  const steps = history.steps.flatMap((each): readonly Step[] => {
    if (each.kind !== 'crash' && random.below(isLong(history.seed) ? 40 : 8) !== 0) return [each];
    const afterMs = random.below(random.below(2) === 0 ? 30 : 300);
    if (random.below(8) === 0) {
      return [{ kind: 'job', job: 'convert', action: weighted(random, actionWeights), afterMs }, each];
    }
    return [{ kind: 'classes', seed: random.below(2 ** 31), afterMs }, each];
  });
  return { ...history, steps };
}

/** In every fourth history, adds changes of accounts. One comes just before each crash. */
function withAccounts(history: History): History {
  const random = seededRandom(Math.imul(history.seed, 0x45d9f3b) ^ 0x6a09e667);
  if (random.below(4) !== 0) return history;
  const steps = history.steps.flatMap((each): readonly Step[] => {
    if (each.kind !== 'crash' && random.below(isLong(history.seed) ? 30 : 8) !== 0) return [each];
    return [
      { kind: 'accounts', seed: random.below(2 ** 31), afterMs: random.below(random.below(2) === 0 ? 10 : 100) },
      each,
    ];
  });
  return { ...history, steps };
}

/**
 * In half of the histories without another user of snapshots, adds transfers into a replica. One comes just before each
 * crash.
 */
function withReplicas(history: History): History {
  const random = seededRandom(Math.imul(history.seed, 0x27d4eb2f) ^ 0x3c6ef372);
  if (random.below(2) !== 0 || history.steps.some(({ kind }) => kind === 'snapshots')) return history;
  const steps = history.steps.flatMap((each): readonly Step[] => {
    if (each.kind !== 'crash' && random.below(isLong(history.seed) ? 60 : 15) !== 0) return [each];
    return [
      { kind: 'replicas', seed: random.below(2 ** 31), afterMs: random.below(random.below(2) === 0 ? 100 : 400) },
      each,
    ];
  });
  return { ...history, steps };
}

const bucketWeights: readonly (readonly [BucketKind, number])[] = [
  ['unversioned', 1],
  ['versioned', 2],
  ['locked', 3],
];

/**
 * In every third history, adds operations on versions and locks. One comes just before each crash, and each change of
 * disks.
 */
function withVersions(history: History): History {
  const random = seededRandom(Math.imul(history.seed, 0x61c88647) ^ 0x3c6ef372);
  if (random.below(3) !== 0) return history;
  const bucket = weighted(random, bucketWeights);
  const steps = history.steps.flatMap((each): readonly Step[] => {
    if (each.kind === 'operation' && random.below(isLong(history.seed) ? 8 : 2) !== 0) return [each];
    const afterMs = random.below(random.below(2) === 0 ? 10 : 100);
    return [
      { kind: 'versions', operation: weighted(random, versionWeights), seed: random.below(2 ** 31), afterMs },
      each,
    ];
  });
  return { ...history, steps, bucket };
}

const snapshotWeights: readonly (readonly [SnapshotOperation, number])[] = [
  ['create', 4],
  ['delete', 3],
  ['verify', 2],
  ['restore', 1],
];

/** In every third history, adds operations on snapshots. Some come just before a crash, or a change of disks. */
function withSnapshots(seed: number, steps: readonly Step[]): readonly Step[] {
  const random = seededRandom(Math.imul(seed, 0x2c1b3c6d) ^ 0x297a2d39);
  if (random.below(3) !== 0) return steps;
  return steps.flatMap((each): readonly Step[] => {
    if (each.kind === 'operation' && random.below(isLong(seed) ? 20 : 5) !== 0) return [each];
    const afterMs = random.below(random.below(2) === 0 ? 10 : 100);
    return [
      { kind: 'snapshots', operation: weighted(random, snapshotWeights), seed: random.below(2 ** 31), afterMs },
      each,
    ];
  });
}

/**
 * In half of the histories with snapshots and no mirror, excludes directories and purges paths. Some of those come just
 * before a crash, or a change of disks.
 */
function withPurges(history: History): History {
  const random = seededRandom(Math.imul(history.seed, 0x632be5ab) ^ 0x1b873593);
  const kinds = new Set(history.steps.map(({ kind }) => kind));
  if (random.below(2) !== 0 || !kinds.has('snapshots') || kinds.has('replicas')) return history;
  const steps = history.steps.flatMap((each): readonly Step[] => {
    if (random.below(each.kind === 'crash' ? 2 : 10) !== 0) return [each];
    const operation = random.below(2) === 0 ? 'exclude' : 'purge';
    const afterMs = random.below(random.below(2) === 0 ? 10 : 100);
    return [{ kind: 'snapshots', operation, seed: random.below(2 ** 31), afterMs }, each];
  });
  return { ...history, steps };
}

/** In every third history, adds operations of an S3 client. Some come just before a crash. */
function withObjects(seed: number, steps: readonly Step[]): readonly Step[] {
  const random = seededRandom(Math.imul(seed, 0x165667b1) ^ 0x7feb352d);
  if (random.below(3) !== 0) return steps;
  return steps.flatMap((each): readonly Step[] => {
    if (each.kind !== 'crash' && random.below(isLong(seed) ? 10 : 3) !== 0) return [each];
    return [
      { kind: 'objects', seed: random.below(2 ** 31), afterMs: random.below(random.below(2) === 0 ? 10 : 100) },
      each,
    ];
  });
}

/**
 * In some histories quotas are set and cleared instead of some operations. What else is in a history does not depend on
 * it.
 */
function withQuotas(seed: number, steps: readonly Step[]): readonly Step[] {
  const random = seededRandom(Math.imul(seed, 0x85ebca6b) ^ 0x51ed270b);
  if (random.below(isLong(seed) ? 2 : 4) !== 0) return steps;
  return steps.map((each) =>
    each.kind === 'operation' && random.below(12) === 0 ? { ...each, operation: 'quota' } : each,
  );
}

/**
 * In some histories, replaces some operations with writing files in many small pieces and defragmenting them while the
 * rest continue.
 */
function withPieces(seed: number, steps: readonly Step[]): readonly Step[] {
  const random = seededRandom(Math.imul(seed, 0xc2b2ae35) ^ 0x27d4eb2f);
  if (random.below(3) !== 0) return steps;
  return steps.flatMap((each): readonly Step[] => {
    if (each.kind !== 'operation') return [each];
    const dice = random.below(isLong(seed) ? 100 : 20);
    // By the same seed the same file is written to before and meanwhile.
    if (dice === 0) {
      return [
        { ...each, operation: 'scatter', afterMs: random.below(50) },
        { kind: 'repack', afterMs: random.below(6) },
        { ...each, operation: random.below(2) === 0 ? 'overwrite' : 'truncate', afterMs: random.below(4) },
        each,
      ];
    }
    return [dice < 4 ? { ...each, operation: 'scatter' } : each];
  });
}

function step(random: Random, kind: Step['kind'], clients: number): Step {
  const seed = random.below(2 ** 31);
  switch (kind) {
    case 'operation': {
      const client = random.below(clients);
      const afterMs = weighted<number>(random, [
        [0, 4],
        [random.below(10), 8],
        [random.below(200), 3],
        [random.below(4000), 1],
      ]);
      return { kind, client, operation: weighted(random, operationWeights), seed, afterMs };
    }
    case 'accounts':
    case 'replicas':
    case 'targets':
    case 'classes':
    case 'objects':
      return { kind, seed, afterMs: pause(random) };
    case 'dedup':
      return { kind, request: weighted(random, dedupWeights), seed, afterMs: pause(random) };
    case 'snapshots':
      return { kind, operation: weighted(random, snapshotWeights), seed, afterMs: pause(random) };
    case 'versions':
      return { kind, operation: weighted(random, versionWeights), seed, afterMs: pause(random) };
    case 'fault':
      return { kind, fault: weighted(random, faultWeights), seed };
    case 'crash': {
      const power = random.below(2) === 0;
      const again = Array.from(
        {
          length: weighted<number>(random, [
            [0, 5],
            [1, 3],
            [2, 1],
          ]),
        },
        () => ({
          afterMs: random.below(random.below(2) === 0 ? 40 : 400),
          power: random.below(2) === 0,
        }),
      );
      const losses = Array.from(
        {
          length: weighted<number>(random, [
            [0, 4],
            [1, 2],
            [2, 2],
          ]),
        },
        () => random.below(2 ** 31),
      );
      return { kind, power, enclosure: !power && random.below(3) === 0, losses, again };
    }
    case 'job': {
      const job = weighted(random, jobWeights);
      const rate = random.below(3) === 0 ? { rate: 50_000 + random.below(1_000_000) } : {};
      return { kind, job, action: weighted(random, actionWeights), ...rate, afterMs: pause(random) };
    }
    case 'disks':
      return { kind, change: weighted(random, changeWeights), seed, afterMs: pause(random) };
    case 'takeOver':
      return { kind, forMs: random.below(3000), writes: random.below(20) };
    case 'repack':
      return { kind, afterMs: pause(random) };
    case 'goBack':
    case 'repair':
    case 'restart':
    case 'calm':
      return { kind };
  }
}

function pause(random: Random): number {
  return weighted<number>(random, [
    [random.below(20), 2],
    [random.below(1000), 2],
    [random.below(20_000), 1],
  ]);
}

/** A step in words. */
export function describeStep(step: Step): string {
  switch (step.kind) {
    case 'operation':
      return `client ${step.client}: ${step.operation} (${step.seed}), then ${step.afterMs} ms`;
    case 'accounts':
    case 'replicas':
    case 'targets':
    case 'classes':
      return `${step.kind} (${step.seed}), then ${step.afterMs} ms`;
    case 'objects':
      return `S3 client (${step.seed}), then ${step.afterMs} ms`;
    case 'snapshots':
    case 'versions':
      return `${step.kind}: ${step.operation} (${step.seed}), then ${step.afterMs} ms`;
    case 'dedup':
      return `dedup: ${step.request} (${step.seed}), then ${step.afterMs} ms`;
    case 'fault':
      return `fault: ${step.fault} (${step.seed})`;
    case 'crash':
      return [
        (step.onceDurable === true ? 'once all is durable: ' : '') + (step.power ? 'power cut' : 'the daemon dies'),
        ...(step.enclosure === true ? ['all disks lose what was not synced'] : []),
        ...(step.losses ?? []).map((seed) => `a disk leaves with it (${seed})`),
        ...step.again.map(({ afterMs, power }) => `${power ? 'power cut' : 'death'} ${afterMs} ms into recovery`),
      ].join(', ');
    case 'job':
      return `${step.action} ${step.job}${step.rate === undefined ? '' : ` at ${step.rate} bytes/s`}, then ${step.afterMs} ms`;
    case 'disks':
      return `disks: ${step.change} (${step.seed}), then ${step.afterMs} ms`;
    case 'repack':
      return `what is in pieces is put in order, then ${step.afterMs} ms`;
    case 'repair':
      return 'stop, check and repair, start';
    case 'takeOver':
      return `another host takes over, the process here goes on for ${step.forMs} ms and ${step.writes ?? 0} writes`;
    case 'goBack':
      return 'a copy returns to the newest index backup';
    case 'restart':
      return 'stop and start';
    case 'calm':
      return 'all disks back, until everything is whole';
  }
}
