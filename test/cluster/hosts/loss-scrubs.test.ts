/** A host repeats the scrub for a loss of its store, ever more rarely. */
import t from 'tap';
import { LossScrubs } from '../../../src/cluster/hosts/loss-scrubs.js';

const HOUR_MS = 3_600_000;

void t.test('the scrubs for a loss', async (t) => {
  let hour = 0;
  const scrubs = new LossScrubs({ monotonicMs: () => hour * HOUR_MS });
  /** Lets hours pass, and returns after how many of them each scrub has started. */
  const startsWithin = (hours: number, loss: string): number[] => {
    const starts: number[] = [];
    for (let passed = 0; passed < hours; passed++, hour++) {
      if (!scrubs.isDue('big', loss)) continue;
      scrubs.started('big', loss);
      starts.push(passed);
    }
    return starts;
  };

  t.same(
    startsWithin(2500, '1 blob'),
    [0, 1, 3, 7, 15, 31, 63, 127, 255, 511, 1023, 1743, 2463],
    'their interval doubles up to 30 days',
  );
  t.ok(scrubs.isDue('big.1', '1 blob'), 'each partition has its own');
  t.same(startsWithin(5, '2 blobs'), [0, 1, 3], 'a further loss begins anew');
  scrubs.clear();
  t.same(startsWithin(5, '2 blobs'), [0, 1, 3], 'so does a loss that returns');
});
