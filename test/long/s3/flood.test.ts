/**
 * Tests that a client and the mount keep working while 5,000 idle or slow connections and bad signatures flood the S3
 * server.
 */
import t from 'tap';
import { MiB } from '../../../src/base/limits.js';
import type { ServerLoad } from '../../../src/frontend/s3/api/load.js';
import { FLOOD_SIZE, Flood } from '../../support/flood/flood.js';
import { Legitimate, noTimings } from '../../support/flood/legitimate.js';
import { until } from '../../support/pool.js';
import { S3Pool } from '../../support/s3-pool.js';

const ROUNDS_AT_A_TIME = 8;

const cases = [
  {
    name: 'with the default limits',
    s3Arguments: [],
    enough: ({ refusals }: ServerLoad) => refusals.timeout + refusals.connections >= 1000,
  },
  {
    name: 'with fewer connections than the flood wants',
    s3Arguments: ['--limit', 'connections=2000'],
    enough: ({ refusals }: ServerLoad) => refusals.connections + refusals.address_connections >= 2 * FLOOD_SIZE.slow,
  },
];

for (const { name, s3Arguments, enough } of cases) {
  t.test(name, async (t) => {
    const s3 = await S3Pool.create(t, { s3Arguments });
    const legitimate = await Legitimate.create(s3);
    const { daemon_pid: pid } = await s3.status();
    const flood = await Flood.start(t, s3);
    // The work continues until the server has closed many of the flood's connections, which it then opens again.
    for (let done = false; !done;) {
      for (let round = 0; round < ROUNDS_AT_A_TIME; round++) {
        await legitimate.round(noTimings(), round === 0 ? 3 * MiB : undefined);
      }
      const load = (await s3.status()).s3?.load;
      const { answers } = await flood.counts();
      done =
        !load ||
        (enough(load) &&
          load.refusals.address_failures + load.refusals.failures > 0 &&
          'SignatureDoesNotMatch' in answers);
    }
    const { opened, answers } = await flood.counts();
    const status = await s3.status();
    t.comment(JSON.stringify({ opened, answers, load: status.s3?.load }));
    t.ok(opened > FLOOD_SIZE.slow + FLOOD_SIZE.senders, 'the flood has opened connections again');
    t.match(status, { health: 'good', daemon_pid: pid });
    t.match((await s3.pool.ostraka(['status', s3.pool.name])).stdout, /s3 refused .*failures \d+/s);
    await flood.stop();
    await until(
      'the connections are closed',
      async () => ((await s3.status()).s3?.load?.connections ?? Infinity) < 10,
      120_000,
    );
    await legitimate.round(noTimings());
  });
}
