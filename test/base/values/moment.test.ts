/** Tests the spellings of the end of a lock. */
import t from 'tap';
import { formatMoment, parseEnd } from '../../../src/base/values/moment.js';

process.env.TZ = 'Europe/Berlin';
const NOW_MS = Date.parse('2030-01-01T12:00:00Z');

t.test('dates, times and durations', async (t) => {
  const spellings = {
    '2031-05-16T22:00:00.000Z': [
      '2031-05-17',
      '2031/5/17',
      '17.05.2031',
      '17/05/2031',
      '05/17/2031',
      ' 2031-05-17 0:00 ',
    ],
    '2031-05-17T12:30:00.000Z': [
      '2031-05-17 14:30',
      '2031-05-17T12:30Z',
      '2031-05-17 12:30:00 UTC',
      '2031-05-17T07:00-05:30',
      '@1936787400',
    ],
    '2031-05-17T12:30:00.250Z': ['2031-05-17T13:30:00.25+0100'],
    '2030-01-31T12:00:00.000Z': ['30d', '+30d', 'in 30 days', 'now + 720h'],
  };
  for (const [moment, texts] of Object.entries(spellings)) {
    for (const text of texts) t.equal(new Date(parseEnd(text, NOW_MS)).toISOString(), moment, text);
  }
  t.equal(formatMoment(parseEnd('2031-05-17 14:30', NOW_MS)), '2031-05-17 14:30:00 +02:00');
  t.equal(parseEnd(formatMoment(NOW_MS + 1000), NOW_MS), NOW_MS + 1000);
});

t.test('typing errors are refused', async (t) => {
  const refusals: [RegExp, string[]][] = [
    [/not a time/, ['', 'soon', '2031-02-30', '2031-13-01', '2031-05-17 24:00', '0031-05-17', '-5d']],
    [/ambiguous/, ['2031', '30', '01/02/2031', '6M']],
    [/not in the future/, ['2029-12-31', '0s']],
    [/more than 100 years/, ['2131-01-01', '3031-05-17', '200y']],
  ];
  for (const [message, texts] of refusals) {
    for (const text of texts) t.throws(() => parseEnd(text, NOW_MS), { code: 'EINVAL', message }, text);
  }
});
