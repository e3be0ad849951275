/**
 * The operator's limits count the two workers of a real daemon together. No case here would reach its limit in one
 * worker alone.
 */
import { CreateBucketCommand } from '@aws-sdk/client-s3';
import t from 'tap';
import { BURST_MS } from '../../../../src/frontend/s3/overload/admission.js';
import { FAILURE_BURST_MS } from '../../../../src/frontend/s3/overload/failures.js';
import { FAILURE_DELAY_MS_MAX } from '../../../../src/frontend/s3/overload/limits.js';
import { S3Pool } from '../../../support/s3-pool.js';
import {
  Bucket,
  Line,
  outcomeOf,
  replacementOf,
  TWO_WORKERS,
  untilInFlight,
  workerPids,
} from '../../../support/workers/worker-rig.js';

const s3 = await S3Pool.create(t, { ...TWO_WORKERS, mounted: false });
const { pool } = s3;
await s3.client.send(new CreateBucketCommand({ Bucket }));
const DATA = Buffer.from('content');

/** Starts new workers with these limits, and returns a connection to each. */
async function limitedTo(...limits: string[]): Promise<[Line, Line]> {
  const options = limits.flatMap((limit) => ['--limit', limit]);
  await pool.ostraka(['s3', 'disable', pool.name]);
  await pool.ostraka(['s3', 'enable', pool.name, '--listen', '127.0.0.1:0', ...TWO_WORKERS.s3Arguments, ...options]);
  await s3.findEndpoint();
  const [first = 0, second = 0] = await workerPids(s3);
  return [await Line.to(s3, first), await Line.to(s3, second)];
}

await t.test('requests, of which a dead worker keeps none', async (t) => {
  const lines = await limitedTo('key-requests=2');
  const further = [await Line.to(s3, lines[0].worker), await Line.to(s3, lines[1].worker)] as const;
  const cut = lines[0].startPut('a', DATA);
  const held = lines[1].startPut('b', DATA);
  await untilInFlight(s3, 2);
  for (const line of further) t.equal(await outcomeOf(line.put('c', DATA)), 'SlowDown');
  await pool.killPid(lines[0].worker);
  await Promise.all([cut.outcome, replacementOf(s3, lines[0].worker)]);
  t.strictSame([await outcomeOf(further[1].put('c', DATA)), await held.finish()], ['ok', 'ok']);
  t.match((await s3.status()).s3?.load, { refusals: { key_requests: 2 } });
});

await t.test('connections', async (t) => {
  const lines = await limitedTo('connections=8', 'address-connections=8', 'key-connections=8');
  for (const { worker } of [...lines, ...lines, ...lines]) lines.push(await Line.to(s3, worker));
  // An idle connection would make room, so each has a request. One that was evicted above is opened again.
  const held = [];
  for (const line of lines) {
    held.push(line.startPut(`k${held.length}`, DATA));
    await untilInFlight(s3, held.length);
  }
  for (let count = 0; count < 4; count++) {
    t.match(
      await outcomeOf(s3.clientFor(s3.credentials).send(new CreateBucketCommand({ Bucket }))),
      /^(ECONNRESET|EPIPE)$/,
    );
  }
  t.match((await s3.status()).s3?.load, { connections: 8 });
  for (const put of held) t.equal(await put.finish(), 'ok');
});

await t.test('the rate', async (t) => {
  const rate = 4;
  const lines = await limitedTo(`key-rate=${rate}`);
  const startMs = performance.now();
  const outcomes = await Promise.all(
    lines.flatMap((line) => Array.from({ length: rate }, () => outcomeOf(line.get('missing')))),
  );
  const allowed = (rate * (BURST_MS + performance.now() - startMs)) / 1000;
  const refused = outcomes.filter((outcome) => outcome === 'SlowDown').length;
  t.ok(outcomes.length - refused <= allowed, `${refused} of ${outcomes.length} are refused`);
});

await t.test('failures', async (t) => {
  const [{ worker: first }, { worker: second }] = await limitedTo('address-failures=1');
  const credentials = await s3.createKey('revoked', '--admin');
  const lines: Line[] = [];
  for (let count = 0; count < FAILURE_BURST_MS / 1000; count++) {
    lines.push(await Line.to(s3, first, credentials), await Line.to(s3, second, credentials));
  }
  await pool.ostraka(['key', 'delete', pool.name, credentials.accessKeyId]);
  const startMs = performance.now();
  const outcomes = await Promise.all(lines.map((line) => outcomeOf(line.get('missing'))));
  t.strictSame(new Set(outcomes), new Set(['InvalidAccessKeyId']));
  // Beyond the burst, the answers come at the allowed rate, or after the longest delay.
  const beyondMs = lines.length * 1000 - FAILURE_BURST_MS;
  t.ok(performance.now() - startMs >= Math.min(beyondMs, FAILURE_DELAY_MS_MAX) - 100, 'the last answer is delayed');
});
