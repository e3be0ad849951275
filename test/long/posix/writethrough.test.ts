/** Runs a sample of the conformance suite on a mount without the kernel's write-back cache. */
import t from 'tap';
import { onOstraka } from '../../posix/conformance.js';

t.test('with the option writethrough', async (t) => {
  await onOstraka(t, 3, 'writethrough');
});
