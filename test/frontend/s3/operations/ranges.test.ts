/** Tests the parsers of byte ranges against examples and, from a seed, against a model. */
import t from 'tap';
import { seededRandom } from '../../../../src/base/async/clock.js';
import { parseCopyRange, parseRange, type RequestedRange } from '../../../../src/frontend/s3/operations/ranges.js';
import { S3Error } from '../../../../src/frontend/s3/protocol/errors.js';
import { byTier } from '../../../support/tier.js';

function outcome(
  parse: (header: string, size: number) => RequestedRange | undefined,
  header: string,
  size: number,
): string {
  try {
    const range = parse(header, size);
    return range === undefined ? 'all' : `${range.start}..${range.end}`;
  } catch (error) {
    if (error instanceof S3Error) return error.s3Code;
    throw error;
  }
}

t.test('examples', async (t) => {
  const huge = '9'.repeat(400);
  for (const [header, read, copy] of [
    ['bytes=0-0', '0..1', '0..1'],
    ['bytes=2-9', '2..10', '2..10'],
    ['bytes=2-10', '2..10', 'InvalidRange'],
    [`bytes=2-${huge}`, '2..10', 'InvalidRange'],
    ['bytes=9-', '9..10', 'InvalidArgument'],
    ['bytes=10-', 'InvalidRange', 'InvalidArgument'],
    ['bytes=-3', '7..10', 'InvalidArgument'],
    [`bytes=-${huge}`, '0..10', 'InvalidArgument'],
    ['bytes=-0', 'InvalidRange', 'InvalidArgument'],
    ['bytes=3-2', 'all', 'InvalidArgument'],
    ['bytes=0-1,3-4', 'all', 'InvalidArgument'],
    ['items=0-1', 'all', 'InvalidArgument'],
  ] as const) {
    t.same([outcome(parseRange, header, 10), outcome(parseCopyRange, header, 10)], [read, copy], header.slice(0, 20));
  }
  t.equal(outcome(parseRange, 'bytes=-1', 0), 'InvalidRange', 'an empty object has no last byte');
});

/** Decides for each byte whether the header selects it. */
function model(header: string, size: number): string {
  const ends = header.slice(6).split('-');
  const isNumber = (text: string): boolean => [...text].every((char) => '0123456789'.includes(char));
  if (!header.startsWith('bytes=') || ends.length !== 2 || !ends.every(isNumber) || ends.join('') === '') return 'all';
  const [first, last] = ends.map((text) => (text === '' ? undefined : BigInt(text)));
  if (first !== undefined && last !== undefined && first > last) return 'all';
  const selects = (at: number): boolean =>
    first === undefined ? size - at <= (last ?? 0) : at >= first && at <= (last ?? at);
  const selected = Array.from({ length: size }, (_, at) => at).filter(selects);
  return selected.length === 0 ? 'InvalidRange' : `${selected[0]}..${(selected.at(-1) ?? 0) + 1}`;
}

t.test('random headers agree with the model', async (t) => {
  const random = seededRandom(38);
  const noise = [
    '',
    '-',
    ',',
    ' ',
    '+',
    '.',
    'e',
    '0x',
    '=',
    'bytes=',
    '\n',
    '\xb2',
    '00',
    '9007199254740993',
    '9'.repeat(310),
  ];
  const piece = (usual: string): string => (random.below(6) === 0 ? (noise[random.below(noise.length)] ?? '') : usual);
  const number = (): string => piece(String(random.below(24))) + piece('');
  const wrong: unknown[] = [];
  const kinds = new Set<string>();
  for (let left = byTier(20_000, 500_000); left > 0; left--) {
    const header = piece('bytes=') + number() + piece('-') + number();
    const size = random.below(20);
    const read = outcome(parseRange, header, size);
    const copy = outcome(parseCopyRange, header, size);
    kinds.add(read.replace(/\d+/g, ''));
    if (read !== model(header, size) || (copy !== read && !copy.startsWith('Invalid'))) {
      wrong.push({ header, size, read, copy });
    }
  }
  t.same(wrong.slice(0, 5), []);
  t.same([...kinds].sort(), ['..', 'InvalidRange', 'all']);
});
