/** Local time is that of date(1), also for the zones that Node reads in another way. */
import { existsSync } from 'node:fs';
import t from 'tap';
import { fromLocalMs, localZoneName, toLocalMs } from '../../../src/base/values/local-time.js';
import { formatMoment, parseEnd } from '../../../src/base/values/moment.js';
import { isBackupDue } from '../../../src/copies/backup/common/schedule.js';

const ZONE_FILE = '/usr/share/zoneinfo/Europe/Berlin';
const RULES = 'CET-1CEST,M3.5.0,M10.5.0/3';
const JULY_MS = Date.parse('2030-07-01T01:30Z');

for (const zone of ['Europe/Berlin', `:${ZONE_FILE}`, RULES]) {
  t.test(`TZ=${zone}`, { skip: zone !== RULES && !existsSync(ZONE_FILE) }, async (t) => {
    process.env.TZ = zone;
    t.equal(formatMoment(JULY_MS), '2030-07-01 03:30:00 +02:00');
    t.equal(parseEnd('2030-07-01 03:30', 0), JULY_MS);
    t.equal(toLocalMs(Date.parse('2030-01-01T00:00Z')), Date.parse('2030-01-01T01:00Z'));
    t.equal(fromLocalMs(Date.parse('2030-03-31T02:30Z')), Date.parse('2030-03-31T01:30Z'), 'a skipped time');
    t.equal(fromLocalMs(Date.parse('2030-10-27T02:30Z')), Date.parse('2030-10-27T00:30Z'), 'a repeated time');
    t.equal(fromLocalMs(Date.parse('2030-10-27T03:30Z')), Date.parse('2030-10-27T02:30Z'), 'a time after the change');
    t.match(localZoneName(JULY_MS), zone === 'Europe/Berlin' ? zone : /^(Europe\/Berlin|CET|UTC\+02:00)$/);

    const dueSeconds = JULY_MS / 1000;
    const backup = { everySeconds: 86_400, timeOfDay: '03:30', lastRunSeconds: dueSeconds - 40_000 };
    t.same([isBackupDue(backup, dueSeconds - 1), isBackupDue(backup, dueSeconds)], [false, true]);
  });
}
