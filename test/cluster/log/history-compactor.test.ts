/** An etcd that lets only its root role compact. */
import t from 'tap';
import { OperatingError } from '../../../src/base/errors.js';
import { HistoryCompactor, UNCOMPACTED_MS_MAX } from '../../../src/cluster/log/history-compactor.js';
import { ProcessClock, VirtualTime } from '../../simulation/world/virtual-time.js';

t.test('a refused compaction is trouble only while nothing else compacts', async (t) => {
  const time = new VirtualTime();
  const clock = new ProcessClock(time);
  const etcd = { compacted: 0, isRoot: false };
  const logged: string[] = [];
  const kv = {
    async compact(revision: number): Promise<void> {
      if (!etcd.isRoot) throw new OperatingError('EACCES', 'permission denied');
      etcd.compacted = revision;
    },
    isCompacted: async (revision: number): Promise<boolean> => revision < etcd.compacted,
  };
  const compactor = new HistoryCompactor({
    kv,
    clock,
    logBytesMax: () => 1000,
    log: (_, message) => logged.push(message),
  });
  const troubleAfter = async (ms: number): Promise<string | undefined> => {
    clock.after(ms, () => compactor.retryIfDue());
    await time.run(() => false, ms + 1);
    return compactor.trouble?.message;
  };
  await compactor.compact(10, 0);
  t.equal(await troubleAfter(60_000), undefined);
  t.match(await troubleAfter(UNCOMPACTED_MS_MAX), /auto-compaction-retention.*root role/);
  etcd.compacted = 10;
  t.equal(await troubleAfter(60_000), undefined, 'etcd has compacted by itself');
  t.equal(await troubleAfter(2 * UNCOMPACTED_MS_MAX), undefined, 'an idle cluster has nothing more to compact');
  await compactor.compact(20, 100);
  await compactor.compact(30, 2000);
  t.match(compactor.trouble?.message, /root role/, 'the history has outgrown its share');
  etcd.isRoot = true;
  t.equal(await troubleAfter(60_000), undefined);
  t.equal(etcd.compacted, 30);
  t.match(logged, { length: 1, 0: /root role/ });
});
