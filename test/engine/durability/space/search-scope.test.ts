/** Which segments a partition's leaders search for stranded records. */
import t from 'tap';
import { makeSegmentId } from '../../../../src/base/data/ids.js';
import { refuse } from '../../../../src/base/errors.js';
import { SearchScope, type SearchScopeOptions } from '../../../../src/engine/durability/space/search-scope.js';
import { encodeSetting, keepUnknownKey, lastSearchKey } from '../../../../src/metadata/index/schema/pool-rows.js';

const rows = new Map<string, Buffer>();
const put = (key: Buffer, value: Buffer): unknown => rows.set(key.toString('hex'), value);
const index = {
  get: (key: Buffer) => rows.get(key.toString('hex')),
  transact: (body: (tx: object) => void) => body({ put }),
};
let seconds = 1e9;
const clock = { now: () => ({ seconds, nanoseconds: 0 }), monotonicMs: () => seconds * 1000 };
const unfreedSegments = new Set<number>();
const lead = (epoch: number): SearchScope =>
  new SearchScope({ index, clock, epoch, storage: { unfreedSegments } } as unknown as SearchScopeOptions);

/** The epochs 1 to 4 have four segments each. */
async function searched(scope: SearchScope, completes = true): Promise<string> {
  const names = new Map(
    [1, 2, 3, 4].flatMap((epoch) => [0, 1, 2, 3].map((at) => [makeSegmentId(epoch, at), `${epoch}-${at}`] as const)),
  );
  let chosen = 'all';
  await scope.run(async (filter) => {
    chosen =
      filter?.([...names.keys()])
        .map((id) => names.get(id))
        .join(' ') ?? chosen;
    return completes;
  });
  return chosen;
}

t.test('a leader searches the ends of recent epochs, and the segments that missed a deletion', async (t) => {
  const first = lead(4);
  t.equal(await searched(first), 'all');
  unfreedSegments.add(makeSegmentId(1, 1)).add(makeSegmentId(4, 0));
  t.equal(await first.poll(true), false);
  t.equal(await searched(lead(5), false), '1-1 3-2 3-3 4-0 4-2 4-3');
  t.equal(await searched(lead(6)), '1-1 3-2 3-3 4-0 4-2 4-3', 'an incomplete search is repeated');
  t.equal(await searched(lead(7)), '');
});

t.test('all segments are searched once a week, but not at a start', async (t) => {
  seconds += 8 * 86_400;
  const scope = lead(8);
  t.same([await scope.poll(true), await searched(scope)], [false, '']);
  seconds += 3600;
  t.same(
    [await scope.poll(false), await scope.poll(true), await searched(scope, false), await searched(scope)],
    [false, true, 'all', 'all'],
  );
  seconds += 3600;
  t.same([await scope.poll(true), await searched(scope)], [false, '']);
  for (let counter = 0; counter < 5000; counter++) unfreedSegments.add(makeSegmentId(1, counter));
  t.same([await scope.poll(true), await searched(scope)], [true, 'all'], 'or if too many have missed a deletion');
});

t.test('all segments are searched after a recovery, its acceptance, or damage to the marker', async (t) => {
  for (const [key, value] of [
    [keepUnknownKey(), '9'],
    [keepUnknownKey(), '0'],
    [lastSearchKey(), '{'],
  ] as const) {
    put(key, encodeSetting(value));
    t.same([await searched(lead(9)), await searched(lead(10))], ['all', '']);
  }
});

t.test('a search has not failed because a full log refuses its marker', async (t) => {
  t.capture(index, 'transact', () => refuse('ENOSPC', 'the log is full'));
  t.equal(await searched(lead(11)), '');
});
