/** Which point a restore takes unasked, and what it says if the newest one looks wrong. */
import t from 'tap';
import { DAY_SECONDS, MiB } from '../../../../../src/base/limits.js';
import type { PointReport } from '../../../../../src/copies/backup/common/results.js';
import { clusterHistory } from '../../../../../src/copies/backup/restore/partitions/choose-parts.js';
import {
  pickPoint,
  type PointChoice,
  vetPoint,
  withDamage,
} from '../../../../../src/copies/backup/restore/points/choose-point.js';
import { predecessorAmong, restoreWords } from '../../../../../src/copies/backup/restore/points/predecessor.js';

type Shape = Partial<PointReport>;

const FULL = { files: 1000, bytes: 500 * MiB };
const SMALL = { files: 20, bytes: MiB };
const EMPTY = { files: 1, bytes: 0 };
const NEW = { pool: 'new' };
const own = { pool: 'new' };

/** Makes a point for each day. Their names begin at 1. */
const daily = (...shapes: Shape[]): PointReport[] =>
  shapes.map((shape, at) => {
    const day = at + 1;
    return { point: `${day}`, state: `${day}`, at: day * DAY_SECONDS, added_bytes: 0, pool: 'old', ...FULL, ...shape };
  });

function choose(points: PointReport[], choice: PointChoice = {}): { point: string; notes: string[] } {
  const { point, history } = pickPoint({ points, unreadable: [], isMirror: false }, choice);
  return { point: point.point, notes: vetPoint(withDamage(history, choice.damaged), choice) };
}

t.test('a doubtful newest point is refused, with the last good one', async (t) => {
  const marked = { unconfirmed_since: 2 * DAY_SECONDS };
  const cases: [RegExp, Shape[], PointChoice?][] = [
    [/is empty/, [EMPTY]],
    [/is empty/, [EMPTY, EMPTY, EMPTY]],
    [/far smaller/, [SMALL, SMALL, SMALL]],
    [/far smaller/, [EMPTY, SMALL]],
    [/far smaller/, [{ files: 499 }]],
    [/far smaller/, [{ bytes: 49 * MiB }]],
    [/most files/, [marked, marked]],
    [/damaged/, [{}, {}], { damaged: ['3', '4'] }],
    [/is empty/, [{ ...NEW, ...EMPTY }], { own }],
    [
      /far smaller/,
      [
        { ...NEW, ...EMPTY },
        { ...NEW, ...SMALL },
      ],
      { own },
    ],
    [/is empty/, [EMPTY, NEW], { source: 'old' }],
  ];
  for (const [message, shapes, choice] of cases) {
    const points = daily({}, {}, ...shapes);
    t.throws(() => choose(points, choice), { code: 'EINVAL', message, hint: /give --point 2 \(.*--at latest/ });
  }
  t.throws(
    () => choose(daily({}, { files: 700 }, { files: 490 })),
    { message: /smaller/, hint: /--point 2 .* or --point 1 / },
    'by steps',
  );
  t.throws(
    () => choose(daily({}, {}, {}, marked)),
    { message: /most files/, hint: /--point 3 .* or --point 2 / },
    'before the first mark',
  );
});

t.test('ordinary histories are not doubted', async (t) => {
  const isQuiet = (points: PointReport[], choice?: PointChoice) =>
    t.same(choose(points, choice), { point: `${points.length}`, notes: [] });
  isQuiet(daily({}, { files: 500, bytes: 50 * MiB }));
  isQuiet(daily({ files: 6, bytes: 900 }, { files: 2, bytes: 9 }));
  isQuiet(daily({}, EMPTY, {}));
  isQuiet(daily({}, { ...SMALL, unconfirmed_since: 0 }, SMALL));
  isQuiet(daily({}, ...Array<Shape>(32).fill(SMALL)));
  isQuiet(daily({}, { ...NEW, ...EMPTY }, NEW), { own });
  isQuiet(daily({ ...NEW, ...SMALL }, {}, { ...NEW, ...SMALL }), { own });
  isQuiet(daily({}, { ...NEW, ...SMALL }), { own, source: 'new' });
  t.throws(() => choose(daily({}, ...Array<Shape>(99).fill(EMPTY))), /is empty/, 'an empty point stays doubtful');
});

t.test('an explicit choice is obeyed', async (t) => {
  const points = daily({}, EMPTY, EMPTY);
  t.same(choose(points, { point: '3' }), { point: '3', notes: [] });
  t.match(choose(points, { at: Infinity }), { point: '3', notes: [/is empty.*--point 1 /] });
  t.match(choose(points, { at: 2 * DAY_SECONDS }), { point: '2', notes: [/is empty/] });
  t.match(choose(daily(EMPTY, EMPTY)), { point: '2', notes: [/no better one/] }, 'and no choice is no question');
});

t.test('a cluster is judged as a whole', async (t) => {
  const vet = (first: PointReport[], second: PointReport[]) =>
    vetPoint(clusterHistory(first, [second], second.slice(-1)), {});
  t.same(vet(daily({}, EMPTY), daily(EMPTY, {})), [], 'the buckets have moved');
  t.throws(() => vet(daily(EMPTY, EMPTY), daily({}, EMPTY)), { message: /is empty/, hint: /--point 1 / });
  t.throws(() => vet(daily({}, {}), daily({}, { unconfirmed_since: DAY_SECONDS })), /most files/);
  t.throws(() => vet(daily(SMALL), daily({}, EMPTY)), { message: /far smaller/, hint: /--point 1 / });
});

t.test('the offered restore names no pool whose point is doubtful', async (t) => {
  const offer = (...shapes: Shape[]) => {
    const found = predecessorAmong(daily(...shapes), 'third');
    return found && restoreWords(found).join(' ');
  };
  t.equal(offer({ paths: ['/a/b', '/a/c'] }, { ...NEW, ...EMPTY }), '--source old --into a');
  t.equal(offer({}, NEW), '--into /', 'the newer pool may have been a drill');
  t.equal(offer({}, { ...NEW, ...SMALL }), '--into /');
  t.equal(offer({}, { pool: 'third' }), undefined);
  t.equal(offer(EMPTY), undefined);
});
