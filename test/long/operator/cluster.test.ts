/** The random operator on a cluster of hosts. test/operator/README.md shows how to run it with options. */
import { lacksOwnNetwork } from '../../support/cluster/rig/own-network.js';
import { randomInt } from 'node:crypto';
import { parseArgs } from 'node:util';
import t from 'tap';
import { runHistory } from '../../operator/cluster/driver.js';
import { lacksEtcd } from '../../support/cluster/etcd.js';

const { values } = parseArgs({
  options: { seed: { type: 'string' }, minutes: { type: 'string' }, only: { type: 'string' } },
});
const limitSeconds = 60 * Number(values.minutes ?? 0);
let seed = Number(values.seed ?? (limitSeconds > 0 ? randomInt(2 ** 31) : 1));
const skip = lacksOwnNetwork || lacksEtcd();

t.setTimeout(0);
do {
  await t.test(`seed ${seed}`, { skip, timeout: 6_000_000 }, async (t) => {
    const log = (line: string): void => t.comment(`${Math.round(process.uptime())} s  ${line}`);
    await t.resolves(runHistory(t, seed, new RegExp(values.only ?? '.'), log), 'the history has no finding');
  });
  seed++;
} while (!skip && t.passing() && process.uptime() < limitSeconds);
