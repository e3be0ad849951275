/** Tests crashes of the daemon on Debian 13's kernel. */
import t from 'tap';
import { testInGuest } from './in-guest.js';

await testInGuest(t, { kernel: '6.12' }, ['e2e/host/mountpoint']);
