/** Tests that a partition frees converted data only when its newest checkpoint no longer refers to it (I14). */
import { randomBytes } from 'node:crypto';
import t from 'tap';
import { must } from '../../../../src/base/assert.js';
import { OperatingError } from '../../../../src/base/errors.js';
import { lacksEtcd, TestEtcd } from '../../../support/cluster/etcd.js';
import { putObject, TestPartition, until } from '../../../support/cluster/partition.js';
import { ask } from '../../../admin/ask.js';

t.test('kept blobs are released after a new checkpoint, and not while that fails', { skip: lacksEtcd() }, async (t) => {
  const partition = await TestPartition.create(t, await TestEtcd.start(t));
  const convert = async (node: string, fails: boolean): Promise<boolean> => {
    const pool = await partition.lead(node);
    const { namespace, jobs, index, log, services } = pool;
    const external = must(log.external, 'the log is on etcd');
    if (fails) {
      external.renewCheckpoint = () => Promise.reject(new OperatingError('EIO', 'no store answers'));
      await putObject(pool, 'key', randomBytes(300_000));
      await external.checkpoint();
      await ask(pool, { verb: 'class-define', name: 'COLD', code: '1+1' });
      await ask(pool, { verb: 'class-set', ino: 1, name: 'COLD' });
      await until('the data is converted', async () => (await namespace.kept.any()) && !jobs.isActive('convert'));
    }
    const { headPosition } = index;
    await services?.renewal.releaseNow();
    const position = (await partition.checkpoint()).runs.at(-1)?.point.position ?? 0;
    if (!fails) t.ok(position >= headPosition, 'the checkpoint shows the conversion');
    return namespace.kept.any().finally(() => pool.close());
  };
  t.equal(await convert('a', true), true);
  t.equal(await convert('b', false), false, 'the next leader releases them');
});
