/**
 * Shifts the time of day in a process that preloads this module. The file that SHIFTED_CLOCK_FILE names holds the
 * seconds to add, and a test may replace it at any time. Intervals are not affected.
 */
import { readFileSync } from 'node:fs';
import { must } from '../../../src/base/assert.js';
import { systemClock } from '../../../src/base/async/clock.js';

const file = must(process.env.SHIFTED_CLOCK_FILE, 'the test names the file');
const now = systemClock.now.bind(systemClock);

systemClock.now = () => {
  const { seconds, nanoseconds } = now();
  return { seconds: seconds + Number(readFileSync(file, 'utf8')), nanoseconds };
};
