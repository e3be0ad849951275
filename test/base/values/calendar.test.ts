/** Tests the check of calendar events, against fixed cases and against systemd-analyze. */
import { existsSync } from 'node:fs';
import t from 'tap';
import { seededRandom } from '../../../src/base/async/clock.js';
import { checkCalendar } from '../../../src/base/values/calendar.js';
import { run } from '../../support/run.js';
import { byTier } from '../../support/tier.js';

const ANALYZE = '/usr/bin/systemd-analyze';
const NOW_MS = Date.UTC(2030, 0, 1);

t.test('valid and invalid events', async (t) => {
  const cases = {
    valid:
      'monthly|Weekly UTC|semi-annually|Sun|Sat,Sun 3:00|Mon..Fri *-*-1..7 02:30:00|*-1/3-1|*-02~1|Mon *-5~7/1|*-2-29',
    invalid:
      '|montly|monthly 3:00|Sunnday|Fri..Mon|25:00|3:60|3|*-13-1|*-*-32|*/2:00|0 3 * * 0|30d|3:00 Mars/Base|*-8~24,27|daily\nX=1',
    never: '*-02-30|2020-01-01|Mon 2031-01-01',
  };
  for (const [verdict, texts] of Object.entries(cases)) {
    for (const text of texts.split('|')) t.equal(checkCalendar(text, NOW_MS), verdict, JSON.stringify(text));
  }
});

t.test(
  'random events get the same verdict as from systemd',
  { skip: !existsSync(ANALYZE) && 'needs systemd-analyze' },
  async (t) => {
    const random = seededRandom(5);
    const pick = (...choices: string[]): string => choices[random.below(choices.length)] ?? '';
    const field = (max: number, min = 0): string => {
      const value = (): string => String(min + random.below(max - min + 2));
      const step = String(random.below(9));
      return pick(
        '*',
        '*',
        value(),
        value(),
        value(),
        `${value()},${value()}`,
        `${value()}/${step}`,
        `${value()}..${value()}${pick('', `/${step}`)}`,
      );
    };
    const event = (): string => {
      const weekdays = pick('', '', '', '', 'Mon', 'sunday', 'Tue..Fri', 'Mon-Wed,Sat,', 'Sat..Tue', 'Mo');
      const date = `${pick('', '*-', `${field(2199, 2150)}-`, '68-')}${field(12)}${pick('-', '-', '-', '~')}${field(31)}`;
      const time = `${field(23)}:${field(59)}${pick('', '', `:${field(59)}`, ':5.25/0.5')}`;
      const zone = pick('', '', '', '', '', 'UTC', 'Utopia');
      return [weekdays, pick('', date, date), pick('', time), zone].filter((part) => part !== '').join(' ');
    };
    const different: string[] = [];
    const seen = new Set<string>();
    for (let i = 0; i < byTier(30, 600); i++) {
      const text = event();
      const { code, stdout } = await run(ANALYZE, ['calendar', `--base-time=@${NOW_MS / 1000}`, '--', text], {
        mayFail: true,
      });
      let theirs = 'valid';
      if (code !== 0) theirs = 'invalid';
      else if (stdout.includes('never')) theirs = 'never';
      seen.add(theirs);
      if (checkCalendar(text, NOW_MS) !== theirs) different.push(`${text} is ${theirs}`);
    }
    t.same(different, []);
    t.ok(seen.has('valid') && seen.has('invalid'));
  },
);
