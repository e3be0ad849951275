/** Tests crashes of the daemon and refused writes on Debian 12's own kernel, which cannot resend requests. */
import t from 'tap';
import { testInGuest } from './in-guest.js';

await testInGuest(t, { kernel: '6.1' }, ['e2e/host/mountpoint', 'e2e/host/quota-writes']);
