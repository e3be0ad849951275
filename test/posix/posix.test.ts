/** Runs a subset of the conformance suite. test/long/posix/posix.test.ts runs all of it. */
import t from 'tap';
import { onOstraka } from './conformance.js';
import { cannotRun } from './targets.js';

/** Of what is made by rule. */
const EVERY = 40;

const skip = await cannotRun();
t.test('Ostraka', { skip }, async (t) => {
  t.ok((await onOstraka(t, EVERY)) > 500);
});
