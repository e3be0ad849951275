/** A node reports a cluster that has no leader at all. */
import t from 'tap';
import type { AlertReceiver } from '../../../src/admin/monitoring/alerts/receivers.js';
import { OUTAGE_ALERT_MS } from '../../../src/cluster/limits.js';
import { OutageAlert } from '../../../src/cluster/node/outage-alert.js';
import { systemClock } from '../../../src/base/async/clock.js';

void t.test('each receiver hears once of a lasting outage, and of its end', async (t) => {
  let nowMs = 0;
  let led: number[] = [];
  let unreachable = 2;
  const heard: string[] = [];
  const alert = new OutageAlert({
    node: 'a',
    clock: { now: () => systemClock.now(), monotonicMs: () => nowMs },
    view: {
      failure: undefined,
      partitions: 2,
      leaderOf: (partition) => (led.includes(partition) ? { name: 'b', host: 'b', port: 1 } : undefined),
      whyLeaderless: () => undefined,
    },
    receivers: () => [{ id: 1 }, { id: 2 }] as AlertReceiver[],
    async send({ id }, { kind }) {
      if (id === unreachable) return 'it is down';
      heard.push(`${id} ${kind}`);
      return null;
    },
  });
  const checkLater = (leaders: number[]): Promise<void> => {
    led = leaders;
    nowMs += OUTAGE_ALERT_MS;
    return alert.check();
  };

  for (const leaders of [[], [1], [1], []]) await checkLater(leaders);
  t.same(heard, [], 'a short outage is not reported, and a leader reports for itself');
  await t.rejects(checkLater([]), /receiver 2: it is down/);
  unreachable = 0;
  for (const leaders of [[], [], [0], [0]]) await checkLater(leaders);
  t.same(heard, ['1 cluster-down', '2 cluster-down', '1 resolved', '2 resolved']);
});
