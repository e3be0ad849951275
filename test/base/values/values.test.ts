/** Tests the parsers of sizes, rates, counts, durations and codes, and that each accepts what Ostraka prints. */
import t from 'tap';
import { seededRandom } from '../../../src/base/async/clock.js';
import { GiB, KiB, MiB } from '../../../src/base/limits.js';
import { formatCode, parseCode } from '../../../src/base/values/code.js';
import { formatDuration, formatMicroseconds, parseDuration } from '../../../src/base/values/duration.js';
import { parseCount } from '../../../src/base/values/number.js';
import { formatBytes, formatExactBytes, parseRate, parseSize } from '../../../src/base/values/size.js';

type Parse = (text: string) => number | undefined;

const MINUTE_MS = 60_000;
const DAY_MS = 86_400_000;

/** The spellings of each value are separated by bars. */
const accepted: readonly (readonly [Parse, number, string])[] = [
  [
    parseSize,
    10 * GiB,
    '10G|10g|10Gi|10GB|10gb|10GiB|10 GiB| 10G\r\n|10\u00a0G|１０Ｇ|10240M|10 240 M|10_240M|10,240.0M|10.240,0M',
  ],
  [parseSize, 1.5 * GiB, '1.5G|1,5G|1,50G|1.500G|1,5000G|1,610,612,736|1.610.612.736 bytes'],
  [parseSize, 512 * MiB, '.5G|0,500G'],
  [parseSize, 1500, "1500|1,500|1500B|1'500 B"],
  [parseRate, 50 * MiB, '50M|50Mb|50MB/s|50 MiB/s|50mb/s|50M / sec|50MBps|3000M/min|3000M/m'],
  [parseRate, 0, '0|0/s|none|Unlimited'],
  [parseRate, 1, '1/h'],
  [parseCount, 100_000, '100000|100k|100K|100 k|0.1M|0,1m|100,000|100_000|100 000'],
  [parseCount, 1001, '1.001k'],
  [parseCount, 64 * KiB, '64Ki'],
  [parseDuration, 90 * MINUTE_MS, '5400|90m|90min|90 Minutes|1.5h|1,5 H|1h30m|1h 30min|1 h 30 min|1h29m60s'],
  [parseDuration, 7 * DAY_MS, '1w|7d|1 week|168h'],
  [parseDuration, 365 * DAY_MS, '1y|12mo5d'],
  [parseDuration, 1000, '1|1s|1 s|1000ms|1 000 ms|1000000us|1000000 µs'],
];

t.test('usual spellings', async (t) => {
  for (const [parse, value, texts] of accepted) {
    for (const text of texts.split('|')) t.equal(parse(text), value, `${parse.name} ${text}`);
  }
  for (const text of ['4+2', '4,2', '4:2', ' 4 + 2 ', 'k=4,m=2', 'k=4 m=2']) {
    t.same(parseCode(text), { k: 4, m: 2 }, text);
  }
});

t.test('text that is no value', async (t) => {
  const never = [
    '',
    ' ',
    '-1',
    '1e3',
    '0x10',
    '1..5',
    '1,2,3',
    '1.5.',
    '1 5',
    'NaN',
    '1x',
    '9'.repeat(30),
    '1 '.repeat(100_000),
  ];
  const refused: readonly (readonly [Parse, readonly string[]])[] = [
    [parseSize, ['G', '1i', '1iB', '1GG', '1Gbit', '1G/s', '9999P', '1,000,00K']],
    [parseRate, ['/s', '1M/', '1M/x', '1M/s/s', '1Mbit/s']],
    [parseCount, ['1.5', '1.500', '1.0005k', '1kB']],
    [parseDuration, ['h', '30m1h', '1h1h', '1m30', '1h-5m', '1:2:3']],
  ];
  for (const [parse, texts] of refused) {
    for (const text of [...never, ...texts]) t.equal(parse(text), undefined, `${parse.name} ${text.slice(0, 20)}`);
  }
});

t.test('an ambiguous value is refused with a valid spelling for each meaning', async (t) => {
  const cases: readonly (readonly [Parse, string, string, string])[] = [
    [parseSize, '1,500G', '1.5G', '1500G'],
    [parseRate, '2,250 MB/s', '2.25 MB/s', '2250 MB/s'],
    [parseRate, '80Mb/s', '80MB/s', '10MB/s'],
    [parseRate, '8kbps', '8KB/s', '1KB/s'],
    [parseCount, '1,500k', '1.5k', '1500k'],
    [parseCount, '100.000', '100', '100000'],
    [parseDuration, '1,500s', '1.5s', '1500s'],
    [parseDuration, '1M', '1min', '1month'],
    [parseDuration, '1h30', '1h30min', '1h30s'],
    [parseDuration, '1:30', '1h30min', '1min30s'],
  ];
  for (const [parse, text, one, other] of cases) {
    t.throws(
      () => parse(text),
      { code: 'EINVAL', message: `"${text}" is ambiguous`, hint: `Write ${one} or ${other}.` },
      text,
    );
    t.equal(new Set([undefined, parse(one), parse(other)]).size, 3, `${one} and ${other} differ`);
  }
});

t.test('every printed value is read back, to the precision with which it was printed', async (t) => {
  const random = seededRandom(37);
  const wrong: string[] = [];
  const check = (parse: Parse, text: string, value: number, tolerance: number): void => {
    if (!(Math.abs((parse(text) ?? NaN) - value) <= tolerance)) wrong.push(`${parse.name}("${text}") is not ${value}`);
  };
  const edges = [0, 1, 59, 60, 999, 1000, 1023, 1024, 3600, 86_400, 999_499, 999_500, MiB - 1, 99_999_999, 999_999_999];
  for (const n of [
    ...edges,
    ...Array.from({ length: 3000 }, () => Math.floor(2 ** (random.below(52_000_000) / 1e6))),
  ]) {
    check(parseSize, formatBytes(n), n, n * 0.05);
    check(parseSize, formatExactBytes(n), n, 0);
    check(parseRate, `${formatBytes(n)}/s`, n, n * 0.05);
    check(parseCount, String(n), n, 0);
    check(parseDuration, formatMicroseconds(n), n / 1000, (n / 1000) * 0.005);
    const seconds = n % 2 ** 32;
    check(parseDuration, formatDuration(seconds), seconds * 1000, seconds * 1000 * 0.042);
  }
  t.same(wrong, []);
  for (let k = 1; k <= 24; k++) t.same(parseCode(formatCode({ k, m: k % 9 })), { k, m: k % 9 });
});
