/**
 * A new leader repeats no pass over the whole partition while the last result holds, and repeats each once it does not.
 */
import { randomBytes } from 'node:crypto';
import { dirname } from 'node:path';
import t from 'tap';
import * as v from 'valibot';
import { systemClock } from '../../../../src/base/async/clock.js';
import { encodeSetting, jsonSetting, lastPassesKey } from '../../../../src/metadata/index/schema/pool-rows.js';
import { KeptReplica } from '../../../../src/metadata/index/sqlite/kept-replica.js';
import { followPartition, openPartitionReplica } from '../../../../src/cluster/node/partition/follow.js';
import { LastPasses } from '../../../../src/pool/jobs/last-passes.js';
import type { Pool } from '../../../../src/pool/pool.js';
import { lacksEtcd, TestEtcd } from '../../../support/cluster/etcd.js';
import { putObject, TestPartition, until } from '../../../support/cluster/partition.js';
import { sleep } from '../../../support/pool.js';
import { longOnly } from '../../../support/tier.js';

const skip = lacksEtcd();
const etcd = skip === false ? await TestEtcd.start(t) : (undefined as never);
const recorded = ({ index }: Pool) =>
  jsonSetting(index, lastPassesKey(), v.looseObject({ intactAt: v.optional(v.number()) }));
const counts = ({ jobs }: Pool): number => jobs.history('heal').length;

t.test('the verification of a replica holds until it is old, or the machine reboots', { skip }, async (t) => {
  const partition = await TestPartition.create(t, etcd);
  await (await partition.lead('a')).close();
  const replica = await openPartitionReplica(partition.on('a'), () => undefined);
  await replica.verify(async () => undefined);
  t.same([await replica.isVerified(), await replica.isVerified(0)], [true, false]);
  await replica.close();
  const clock = {
    ...systemClock,
    after: (ms: number, action: () => void) => systemClock.after(ms === 5000 ? 1 : ms, action),
  };
  const rebooted = await KeptReplica.open({
    directory: dirname(replica.path),
    bootId: 'next',
    clock,
    log: partition.log,
  });
  t.equal(await rebooted.isVerified(), false);
  rebooted.keepVerified();
  await until('the follower has verified it', () => rebooted.isVerified());
  await rebooted.close();
});

t.test('a time without a leader voids the count, and a damaged replica is not up to date', { skip }, async (t) => {
  const partition = await TestPartition.create(t, etcd);
  const pool = await partition.lead('a');
  await pool.services?.stop();
  const { index, diskSet, contents } = pool;
  const at = (seconds: number) =>
    LastPasses.resume({ index, diskSet, contents, clock: { now: () => ({ seconds, nanoseconds: 0 }) } });
  await (await at(1000)).save(900);
  t.same([(await at(1030)).intactAt, (await at(1200)).intactAt], [900, undefined]);
  await pool.close();
  t.capture(KeptReplica.prototype, 'verify', async () => 'a bad page');
  const follower = await followPartition(partition.on('b'));
  await until('the damage is reported', () => follower.failure?.includes('a bad page') === true);
  t.equal(follower.caughtUp, false);
  await follower.stop();
});

t.test(
  'a leader continues with the results of the last one',
  { skip: skip || longOnly, timeout: 300_000 },
  async (t) => {
    const partition = await TestPartition.create(t, etcd);
    const verifications = (): number => partition.logged.filter((line) => line.includes('were verified')).length;
    const usedBytes = ({ diskSet }: Pool) => diskSet.disk(1)?.listedUsage?.known?.bytes;
    let pool = await partition.lead('a');
    await putObject(pool, 'large', randomBytes(2_000_000));
    const counted = await pool.contents.current();
    // Only a count that has taken long is recorded.
    const slow = counted && { ...counted, beganAt: counted.beganAt - 100 };
    if (slow !== undefined) pool.contents.resume(slow);
    await until(
      'the passes have ended',
      async () => (await recorded(pool))?.intactAt !== undefined && verifications() === 1,
    );
    const before = { counts: counts(pool), used: usedBytes(pool), verifications: 1 };
    await pool.close();

    // Only a listing finds this object.
    partition.store(1).objects.set('segments/unlisted/0', Buffer.alloc(7));
    pool = await partition.lead('a');
    await sleep(7000);
    t.same({ counts: counts(pool), used: usedBytes(pool), verifications: verifications() }, before);
    t.same(await pool.contents.current(), slow);
    t.ok(pool.namespace.meter.survey.isComplete, 'the extents are not scanned again');

    await pool.services?.stop();
    const aged = JSON.stringify(await recorded(pool), (key, value: unknown) =>
      key.endsWith('At') ? Number(value) - 90_000 : value,
    );
    await pool.index.transact((tx) => tx.put(lastPassesKey(), encodeSetting(aged)));
    await pool.close();
    pool = await partition.lead('a');
    await until('the blobs are counted', () => counts(pool) > before.counts);
    t.equal(usedBytes(pool), (before.used ?? 0) + 7);

    await until('that is recorded', async () => ((await recorded(pool))?.intactAt ?? 0) > Date.now() / 1000 - 1000);
    partition.store(1).fault = () => 'ENOTCONN';
    await until('a store that is away voids the count', async () => (await recorded(pool))?.intactAt === undefined);
  },
);
