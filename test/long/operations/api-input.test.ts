/**
 * Puts odd values into each field of valid requests. The daemon may refuse them, but must not meet a programmer error.
 */
import t from 'tap';
import { onBug } from '../../../src/base/bugs.js';
import { ACCESS } from '../../../src/admin/api/operation.js';
import { operations } from '../../../src/admin/operations.js';
import { ApiRig, EVERYTHING } from '../../admin/http/rig.js';
import { runJob, tour } from '../../admin/http/tour.js';

const TEXTS = [
  '',
  '..',
  '/',
  'é☃😀',
  '__proto__',
  '%ff%00',
  'a/'.repeat(2000),
  ...[300, 5000, 900_000].map((length) => 'a'.repeat(length)),
];
const NUMBERS = [0, 1, 2, 7, 2 ** 32, 2 ** 48, Number.MAX_SAFE_INTEGER];

/** Returns the copies of a value in which one part is odd. */
function variants(value: unknown): unknown[] {
  if (typeof value === 'string') return [...TEXTS, `${value}/${'é'.repeat(2000)}`];
  if (typeof value === 'number') return NUMBERS;
  if (typeof value !== 'object' || value === null) return [];
  if (!Array.isArray(value)) {
    return Object.entries(value).flatMap(([name, each]) => variants(each).map((odd) => ({ ...value, [name]: odd })));
  }
  const items: readonly unknown[] = value;
  return [
    [],
    Array(20_000).fill(items[0]),
    ...items.flatMap((each, at) => variants(each).map((odd) => items.with(at, odd))),
  ];
}

t.test('odd input is no programmer error', async (t) => {
  const rig = await ApiRig.create(t);
  const token = await rig.token('all', { scope: EVERYTHING });
  const client = rig.client(token);
  const requests: [string, object][] = [
    ['share-locate', { ino: 1, name: 'photos', file: 2 }],
    ['where', { ino: 1 }],
    ['bucket-create', { name: 'by-inode', directory: 1 }],
    ['lost-give-up', { files: [{ ino: 2 }, { ino: 2, snapshot: 1 }] }],
    ['class-group', { group: '', disks: ['1'] }],
    ['online', { disk: '1' }],
    ['alert-test', { id: 1 }],
    ['lifecycle-set', { bucket: 'photos', remove: 'absent' }],
    ...['a', 'b', 'c', 'd', 'e', 'f'].map((name): [string, object] => [
      'job',
      { kind: 'scrub', action: 'start', options: { rate: 1, [name]: '' } },
    ]),
  ];
  await tour((verb, fields) => {
    if (!ACCESS[operations.get(verb)?.access ?? 'named'].named) requests.push([verb, fields]);
    return client.call(verb, fields);
  });
  t.teardown(() => onBug(undefined));
  let sent = 0;
  for (const [verb, fields] of new Map(requests.map((request) => [JSON.stringify(request), request])).values()) {
    for (const odd of variants(fields)) {
      // The request is not answered after a programmer error.
      const bug = await Promise.race([
        new Promise<Error>((resolve) => onBug(resolve)),
        rig.send(verb, token, odd).then(() => undefined),
      ]);
      if (bug !== undefined) {
        t.fail(
          `${verb} ${JSON.stringify(odd)
            .replace(/(.{1,9}?)\1{20,}/g, '$1…')
            .slice(0, 300)}: ${bug.stack ?? ''}`,
        );
      }
      sent++;
    }
  }
  t.ok(sent > 2000, `${sent} requests`);
  await client.call('job', { kind: 'scrub', action: 'cancel' });
  await runJob(client.call.bind(client), 'check');
  t.same((await client.call('findings', { list: 'found' })).findings, []);
});
