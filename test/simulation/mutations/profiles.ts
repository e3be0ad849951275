/**
 * Generates histories that each target one rule, by causing the situation that it handles early and often. The seed
 * varies the places, moments and disks. They pass with all rules in place.
 */
import { seededRandom, type Random } from '../../../src/base/async/clock.js';
import type { Operation } from '../clients/client.js';
import type { DedupRequest } from '../dedup-requests.js';
import type { SnapshotOperation } from '../clients/snapshot-client.js';
import type { BucketKind, VersionOperation } from '../clients/version-client.js';
import type { Fault } from '../world/faults.js';
import { AUTOMATIC_DEDUP_MS, type History, type Step } from '../history.js';
import type { Shape } from '../world/shape.js';

/** The history of a seed. */
export type Profile = (seed: number) => History;

const shape = { disks: 4, code: { k: 2, m: 1 }, durability: 'interval' } as const;

/** Steps are made with this. */
class Script {
  readonly steps: Step[] = [];

  constructor(readonly random: Random) {}

  /** Operations of a client, one after the other; some time passes after the last one. */
  does(client: number, operations: Operation | readonly Operation[], thenMs: number): this {
    const list = typeof operations === 'string' ? [operations] : operations;
    list.forEach((operation, index) => {
      this.steps.push({
        kind: 'operation',
        client,
        operation,
        seed: this.#seed(),
        afterMs: index === list.length - 1 ? thenMs : 0,
      });
    });
    return this;
  }

  snapshot(operation: SnapshotOperation, thenMs: number): this {
    this.steps.push({ kind: 'snapshots', operation, seed: this.#seed(), afterMs: thenMs });
    return this;
  }

  /** Operations on the versioned bucket, each with enough time to end. */
  versions(...operations: VersionOperation[]): this {
    for (const operation of operations) {
      this.steps.push({ kind: 'versions', operation, seed: this.#seed(), afterMs: 80 });
    }
    return this;
  }

  objects(thenMs: number): this {
    this.steps.push({ kind: 'objects', seed: this.#seed(), afterMs: thenMs });
    return this;
  }

  changeAccounts(thenMs: number): this {
    this.steps.push({ kind: 'accounts', seed: this.#seed(), afterMs: thenMs });
    return this;
  }

  fault(fault: Fault): this {
    this.steps.push({ kind: 'fault', fault, seed: this.#seed() });
    return this;
  }

  /** @param losses disks that leave with it */
  powerCut(losses = 0, onceDurable = false): this {
    this.steps.push({
      kind: 'crash',
      power: true,
      onceDurable,
      losses: Array.from({ length: losses }, () => this.#seed()),
      again: [],
    });
    return this;
  }

  death(): this {
    this.steps.push({ kind: 'crash', power: false, again: [] });
    return this;
  }

  takeOver(forMs: number): this {
    this.steps.push({ kind: 'takeOver', forMs });
    return this;
  }

  /** Replaces a disk, an offline one if there is any. */
  replaceDisk(thenMs: number): this {
    this.steps.push({ kind: 'disks', change: 'replace', seed: this.#seed(), afterMs: thenMs });
    return this;
  }

  backUp(thenMs: number): this {
    this.steps.push({ kind: 'job', job: 'snapshot', action: 'start', afterMs: thenMs });
    return this;
  }

  changeClasses(thenMs: number): this {
    this.steps.push({ kind: 'classes', seed: this.#seed(), afterMs: thenMs });
    return this;
  }

  dedup(request: DedupRequest, thenMs: number): this {
    this.steps.push({ kind: 'dedup', request, seed: this.#seed(), afterMs: thenMs });
    return this;
  }

  goBack(): this {
    this.steps.push({ kind: 'goBack' });
    return this;
  }

  restart(): this {
    this.steps.push({ kind: 'restart' });
    return this;
  }

  calm(): this {
    this.steps.push({ kind: 'calm' });
    return this;
  }

  #seed(): number {
    return this.random.below(2 ** 31);
  }
}

function profile(
  write: (script: Script) => void,
  { clients = 1, ...other }: Partial<Shape> & { readonly clients?: number } = {},
): Profile {
  return (seed) => {
    const script = new Script(seededRandom(Math.imul(seed, 0x9e3779b1) ^ 0x7654321));
    write(script);
    return { seed, shape: { ...shape, ...other }, clients, steps: script.steps };
  };
}

const times = (count: number, action: () => void): void => {
  for (let at = 0; at < count; at++) action();
};

/** Power cuts in the moment in which something became durable, which disks leave with. @param how what is written */
export function cutsOnceDurable(how: 'write' | 'save', losses: number, other: Partial<Shape> = {}): Profile {
  return profile((script) => {
    times(how === 'save' ? 4 : 8, () => {
      script.does(0, ['create', 'create', 'open'], 1500).does(0, [how, how], 5);
      script.does(0, 'sync', 1).powerCut(losses, true);
      if (losses > 0) script.calm();
    });
  }, other);
}

/** Repeats operations on a versioned bucket, and then compares it with the model. */
export function onVersions(
  bucket: BucketKind,
  first: VersionOperation[],
  repeated: VersionOperation[],
  cutsPower = false,
): Profile {
  const history = profile((script) => {
    script.versions(...first);
    times(4, () => {
      script.versions(...repeated);
      if (cutsPower) script.powerCut();
    });
    script.versions('read');
  });
  return (seed) => ({ ...history(seed), bucket });
}

/** The history begins with several files that have equal ranges. */
function onDuplicates(write: (script: Script) => void): Profile {
  const history = (script: Script): void => {
    times(5, () => script.does(0, ['duplicate', 'save'], 50));
    write(script);
  };
  return profile(history, { duplicates: true });
}

export const profiles = {
  /** The power goes while voters write what holds small contents. */
  cutsInEntries: profile((script) => {
    times(8, () =>
      script
        .does(0, ['create', 'open'], 1500)
        .does(0, ['append', 'append'], 5)
        .does(0, 'sync', script.random.below(9))
        .powerCut(),
    );
  }),
  /** What is committed while a flush is under way reaches the voters with it, and its data is not synced. */
  cutsWhileFlushing: profile(
    (script) => {
      script.does(0, 'create', 20).does(1, 'create', 20);
      times(4, () => {
        script
          .does(0, ['save', 'fsync'], script.random.below(3))
          .does(1, 'save', 4 + script.random.below(12))
          .powerCut();
        script.does(0, 'open', 20).does(1, 'open', 20).does(0, 'create', 20).does(1, 'create', 20);
      });
    },
    { clients: 2 },
  ),
  /** Files are durable, deleted, and the power goes before that is durable. */
  cutsAfterUnlink: profile((script) => {
    times(4, () => {
      script.does(0, ['create', 'create', 'save', 'fsync', 'release', 'release'], 2000 + script.random.below(500));
      script.does(0, ['unlink', 'unlink', 'unlink', 'unlink'], script.random.below(900)).powerCut();
    });
  }),
  /** Reads that are overtaken. */
  slowReads: profile((script) => {
    script.does(0, ['create', 'save', 'fsync'], 100);
    times(3, () => script.does(0, ['replaceWhileReading'], 20_000).does(0, ['save', 'fsync'], 100));
  }),
  /** Shards are written while a disk is away. */
  degradedWrites: profile(
    (script) => {
      times(2, () => {
        script
          .does(0, 'create', 20)
          .fault('leaves')
          .does(0, ['create', 'save', 'save'], 30)
          .does(0, ['save', 'fsync'], 100);
        script.calm();
      });
    },
    { disks: 3 },
  ),
  /** The same, but the daemon dies. The next one shows the state from the rows before it has counted all blobs. */
  degradedDeaths: profile(
    (script) => {
      script
        .does(0, 'create', 20)
        .fault('leaves')
        .does(0, ['create', 'save', 'save'], 30)
        .does(0, ['save', 'fsync'], 100)
        .death();
    },
    { disks: 3 },
  ),
  /** Bits of records flip, some in front of readers. */
  rot: profile((script) => {
    script.does(0, ['create', 'create', 'save', 'save', 'fsync'], 100);
    script.fault('rot').fault('rot').fault('rot').restart().does(0, ['open', 'read', 'read'], 1000).calm();
  }),
  /** A disk is swapped for its twin from a copy, while the pool reaches the same epochs as the copy. */
  foreignDisks: profile((script) => {
    script.does(0, ['create', 'save', 'fsync'], 100).fault('foreignDisk').restart().restart().restart();
    script.does(0, ['create', 'save', 'fsync'], 3000).restart().calm();
  }),
  /** A disk holds records of another history, and they are read. */
  otherHistory: profile((script) => {
    script.does(0, ['create', 'create', 'save', 'save', 'fsync'], 100);
    script.fault('otherHistory').restart().does(0, ['open', 'read', 'read'], 1000).calm();
  }),
  /** Blobs without digests have wrong parity. */
  wrongParity: profile(
    (script) => {
      script.does(0, ['create', 'create', 'save', 'save', 'save', 'fsync'], 100);
      script.fault('wrongParity').fault('wrongParity').does(0, 'fsync', 1000).calm();
    },
    { disks: 5, code: { k: 3, m: 2 } },
  ),
  /** Records land where others are. */
  misplaced: profile((script) => {
    script.does(0, ['create', 'create', 'save', 'save', 'save', 'fsync'], 100);
    times(3, () => script.fault('recordMisplaced').does(0, ['save', 'bigWrite', 'fsync'], 100));
    script.restart();
  }),
  /** Records find no room, and there is no other disk for them. */
  fullDisks: profile(
    (script) => {
      script.does(0, 'create', 20).does(0, ['save', 'fsync'], 50);
      times(4, () =>
        script
          .fault('recordsFindNoSpace')
          .does(0, ['save', 'flush', 'read'], 50)
          .does(0, ['bigWrite', 'fsync', 'read'], 50),
      );
    },
    { disks: 3 },
  ),
  /** A sync fails, and would succeed when asked again; then the power goes. */
  failingSyncs: profile((script) => {
    times(3, () => {
      script
        .does(0, ['create', 'create', 'save'], 20)
        .fault('segmentSyncFails')
        .does(0, 'fsync', 200)
        .powerCut()
        .calm();
    });
  }),
  /** Another host takes over while much is in flight. */
  takeOvers: profile(
    (script) => {
      times(2, () => {
        script
          .does(0, 'create', 20)
          .does(1, 'create', 20)
          .does(0, ['save', 'fsync'], 20)
          .does(0, ['save', 'bigWrite', 'fsync'], 0);
        script
          .does(1, ['save', 'fsync'], script.random.below(5))
          .takeOver(1000 + script.random.below(2000))
          .calm();
      });
    },
    { clients: 2 },
  ),
  /** Data is stored and the process dies, sometimes before a row records it. */
  deaths: profile(
    (script) => {
      times(2, () => {
        script.does(0, ['create', 'create'], 20).does(1, 'create', 20).does(0, ['bigWrite', 'save'], 0);
        script.does(1, ['bigWrite', 'save'], script.random.below(12));
        if (script.random.below(2) === 0) script.death();
        else script.powerCut();
      });
      script.calm();
    },
    { clients: 2 },
  ),
  /**
   * A row rots in every durable replica, after the verification that follows the start. Once a scrub has run, the power
   * goes.
   */
  rottenReplicas: profile((script) => {
    script.does(0, ['create', 'create', 'save', 'fsync'], 10_000).fault('allRowsRot').does(0, ['save', 'fsync'], 100);
    script.calm().powerCut();
  }),
  /** For longer than the replicas of voters lag behind. */
  busy: profile(
    (script) => {
      script.does(0, 'create', 20).does(1, 'create', 20);
      times(12, () =>
        script.does(0, ['save', 'fsync'], script.random.below(3)).does(1, 'save', 400 + script.random.below(100)),
      );
    },
    { clients: 2 },
  ),
  /** Nothing is changed for a while after a file was saved. */
  pausesAfterSave: profile((script) => {
    script.does(0, ['create', 'save'], 1000);
    times(15, () => script.does(0, 'list', 1000));
  }),
  /** A disk is replaced after it died. */
  deadDisks: profile((script) => {
    script.does(0, ['create', 'create', 'save', 'save', 'fsync'], 100).fault('comesBackEmpty').does(0, 'read', 8000);
    script.replaceDisk(20_000).calm();
  }),
  /** Files change after each of several snapshots, which are then deleted in any order. */
  snapshots: profile((script) => {
    script.does(0, ['create', 'create', 'create', 'save', 'save', 'label', 'fsync'], 100);
    times(3, () => script.snapshot('create', 100));
    script.does(0, ['overwrite', 'save', 'label', 'rename', 'unlink', 'unlink', 'fsync'], 100);
    times(3, () => script.snapshot('verify', 2000).snapshot('delete', 2000));
  }),
  /** Versions are added and deleted after a snapshot. */
  versionsInSnapshots: profile((script) => {
    script.versions('put', 'put', 'put', 'delete', 'put').snapshot('create', 100);
    script.versions('deleteVersion', 'put', 'put', 'deleteVersion', 'put').snapshot('verify', 2000);
  }),
  /** The power goes as soon as a snapshot may have been acknowledged. */
  cutsAfterSnapshots: profile((script) => {
    times(3, () => script.does(0, ['create', 'save'], 50).snapshot('create', 60).powerCut());
  }),
  /**
   * Users are created. The power then goes as soon as a further change, usually a revocation, may have been
   * acknowledged.
   */
  cutsAfterRevocations: profile((script) => {
    times(3, () => script.changeAccounts(60).changeAccounts(60).restart().changeAccounts(60).powerCut());
  }),
  /** Files are converted after an index backup, and the daemon dies before the pool returns to that backup. */
  movesAfterBackup: profile((script) => {
    script.does(0, ['create', 'save', 'create', 'save', 'fsync'], 100).backUp(500);
    times(5, () => script.changeClasses(500));
    script.death().goBack();
  }),
  /**
   * A dry run, the setting and a calm period each find duplicates. No client copies, so only deduplication shares data.
   */
  duplicates: onDuplicates((script) => {
    script
      .dedup('dryRun', 3000)
      .dedup('on', AUTOMATIC_DEDUP_MS)
      .dedup('off', 50)
      .does(0, ['save', 'save', 'save', 'sync'], 100);
  }),
  /** Data is shared after an index backup. The run is cancelled before it writes a new one. */
  sharingAfterBackup: onDuplicates((script) =>
    script.backUp(500).dedup('slowRun', 1000).dedup('cancel', 5000).death().goBack(),
  ),
  /** Duplicates are overwritten while the job runs. */
  writesDuringDedup: onDuplicates((script) => script.dedup('run', 300).does(0, ['save', 'save', 'save'], 5000)),
  /** One client overwrites the original while the job shares it with the file of another. */
  vanishingOriginals: profile(
    (script) => {
      script.does(0, ['create', 'save'], 50).does(1, ['create', 'save'], 3000);
      script.dedup('run', 200).does(0, ['save', 'save', 'save'], 5000);
    },
    { clients: 2, duplicates: true },
  ),
  /** Several epochs write a little each. */
  epochs: profile((script) => {
    times(3, () =>
      script
        .does(0, ['create', 'create', 'save', 'fsync'], 100)
        .restart()
        .does(0, ['open', 'bigWrite', 'fsync'], 100)
        .death(),
    );
  }),
} as const;

/** Workers are killed, and no restart frees what they held. */
export const killedWorkers: Profile = (seed) => ({
  ...profile((script) => times(40, () => script.objects(200)))(seed),
  workers: true,
});
