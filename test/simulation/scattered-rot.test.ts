/**
 * More than m shards of a blob rot, each in another frame. Every read stays right, and the pool repairs all of them
 * (I19).
 */
import t from 'tap';
import type { Operation } from './clients/client.js';
import { run } from './driver.js';
import type { Step } from './history.js';

const CODES = [
  { k: 2, m: 1 },
  { k: 2, m: 2 },
  { k: 4, m: 2 },
];
const WRITES: readonly Operation[] = ['create', 'save', 'write', 'save', 'write', 'save', 'write', 'save', 'fsync'];

for (const [index, code] of CODES.entries()) {
  t.test(`${code.k}+${code.m}`, async (t) => {
    let dealt = 0;
    for (let seed = 10 * index + 1; seed <= 10 * index + 3; seed++) {
      const does = (operation: Operation, at: number): Step => ({
        kind: 'operation',
        client: 0,
        operation,
        seed: 100 * seed + at,
        afterMs: 50,
      });
      const steps: Step[] = [
        ...[...WRITES, ...WRITES].map(does),
        { kind: 'calm' },
        { kind: 'fault', fault: 'scatteredRot', seed },
        { kind: 'job', job: 'scrub', action: 'start', afterMs: 20_000 },
        does('read', 99),
        { kind: 'crash', power: true, again: [] },
      ];
      const shape = { disks: code.k + code.m + (seed % 2), code, durability: 'interval' } as const;
      const { error, tally } = await run({ seed, shape, clients: 1, steps });
      t.equal(error?.message, undefined, `seed ${seed}`);
      dealt += tally.get('fault: scatteredRot') ?? 0;
    }
    t.ok(dealt > 0, 'the fault was dealt');
  });
}
