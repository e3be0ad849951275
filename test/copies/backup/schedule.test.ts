/** Tests the time of day of a backup, the count `last`, and disks that take turns. */
import { mkdir, rename } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { DAY_SECONDS } from '../../../src/base/limits.js';
import { newRepositoryKey } from '../../../src/copies/backup/repository/keys.js';
import { expiredPoints, parseKeep } from '../../../src/copies/backup/common/retention.js';
import { isBackupDue } from '../../../src/copies/backup/common/schedule.js';
import { DAY_MS, pair, World } from './machines.js';

t.test('a daily run keeps its local time, and happens once when the clocks change', async (t) => {
  process.env.TZ = 'Europe/Zurich';
  const runsAfter = (date: string): string[] => {
    const start = Date.parse(date) / 1000;
    const backup = { everySeconds: DAY_SECONDS, timeOfDay: '02:30', lastRunSeconds: start };
    const runs: string[] = [];
    for (let now = start; now < start + 3 * DAY_SECONDS; now += 600) {
      if (!isBackupDue(backup, now)) continue;
      backup.lastRunSeconds = now;
      runs.push(new Date(now * 1000).toISOString().slice(8, 16));
    }
    return runs;
  };
  t.same(runsAfter('2024-03-29T12:00Z'), ['30T01:30', '31T01:30', '01T00:30']);
  t.same(runsAfter('2024-10-25T12:00Z'), ['26T00:30', '27T00:30', '28T01:30']);
});

t.test('the newest points stay, beside those of the periods', async (t) => {
  const expiring = (text: string) => expiredPoints(parseKeep(text), [1, 2, 3, 4, 5], (seconds) => seconds);
  t.same(['last=2', 'last=2,daily=1', 'last=9', 'last=0,daily=1'].map(expiring), [[1, 2, 3], [2, 3], [], [2, 3, 4]]);
  t.throws(() => parseKeep('last=0'), { code: 'EINVAL' });
  t.notOk(Object.hasOwn(parseKeep('last=0,daily=1') ?? {}, 'last'), 'an earlier release can read the counts');

  const { nas, vault } = await pair(t, { keep: parseKeep('last=2') });
  for (let runs = 0; runs < 4; runs++) await nas.copy();
  t.equal(vault.snapshots.length, 2);
  t.ok((await nas.report()).free_space?.bytes);
});

t.test('two disks take turns at one address', async (t) => {
  const folder = t.testdir();
  const usb = join(folder, 'usb');
  const world = new World(t);
  const nas = await world.start('nas');
  for (const name of ['a', 'b']) {
    await mkdir(usb);
    const { header, key } = await newRepositoryKey(nas.backupContext, 'unencrypted');
    const target = { address: join(usb, 'nas'), key };
    const settings = { name, target, path: [], accounts: false, expiresOthers: false, everySeconds: DAY_SECONDS };
    const add = (awaySeconds?: number) =>
      nas.perform(undefined, (work) => nas.add({ ...settings, awaySeconds }, header, false, work));
    if (name === 'b') await t.rejects(add(), { code: 'EEXIST' });
    await add(7 * DAY_SECONDS);
    await nas.perform(undefined, (work) => nas.run(name, false, work));
    await rename(usb, join(folder, name));
  }

  const statesAfter = async (ms: number): Promise<string[]> => {
    await world.pass(ms);
    // One round notices a disk, and the next starts its run.
    for (let rounds = 0; rounds < 2; rounds++) await nas.round().then(() => nas.idle());
    const { backups } = await nas.reports();
    return backups.map(({ last_good: good, last_failure: failure, damage, overdue, is_away: isAway }) => {
      if (failure !== null || damage) return 'failed';
      if (overdue) return 'overdue';
      if (isAway) return 'away';
      return good?.at === world.clock.now().seconds ? 'copied' : 'idle';
    });
  };
  t.same(await statesAfter(5000), ['away', 'away']);
  await rename(join(folder, 'a'), usb);
  t.same(await statesAfter(5000), ['copied', 'away']);
  t.same(await statesAfter(5000), ['idle', 'away']);
  t.same(await statesAfter(6 * DAY_MS), ['copied', 'away']);
  await nas.write('new');
  t.same(await statesAfter(2 * DAY_MS), ['copied', 'overdue']);
  await t.rejects(nas.copy(), { code: 'ENXIO', message: /the disk of backup "b" is not at/ });
  await rename(usb, join(folder, 'a'));
  await rename(join(folder, 'b'), usb);
  t.same(await statesAfter(5000), ['away', 'copied']);
});
