/** Runs the storage suite on real directories with native I/O. */
import t from 'tap';
import { nativeRig } from './rig.js';
import { storageSuite } from './suite.js';

void t.test('on real directories', (t) => {
  storageSuite(t, nativeRig);
});
