/** Tests that a higher parity counts only once every partition has it. */
import t from 'tap';
import { refuse } from '../../../src/base/errors.js';
import { spreadParity } from '../../../src/cluster/partitions/shared-parity.js';
import type { Peers } from '../../../src/cluster/peers/peers.js';
import { ManualClock } from '../../data/disk/manual-clock.js';

t.test('a partition that does not answer holds the parity back', async (t) => {
  const clock = new ManualClock();
  let isDown = true;
  let parity = -1;
  const tell = async (partition: number): Promise<void> => {
    if (partition === 2 && isDown) refuse('EIO', 'it has no leader');
  };
  const peers = { clock, view: { partitions: 3 } } as unknown as Peers;
  t.teardown(
    spreadParity(
      peers,
      () => ({ k: 2, m: 2 }),
      tell,
      (m) => (parity = m),
    ),
  );
  await clock.jump(1000);
  t.equal(parity, 0);
  isDown = false;
  await clock.jump(1000);
  t.equal(parity, 2);
});
