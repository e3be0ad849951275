/**
 * Runs a subset of the conformance suite on a mount with the fuse-native binding. test/long/posix/fuse-native.test.ts
 * runs all of it.
 */
import t from 'tap';
import { longOnly } from '../support/tier.js';
import { onOstraka } from './conformance.js';
import { cannotRun } from './targets.js';

/** Of what is made by rule. */
const EVERY = 40;

t.test('fuse-native', { skip: longOnly || (await cannotRun()) }, async (t) => {
  t.ok((await onOstraka(t, EVERY, 'fuse-native')) > 500);
});
