/** Tests the page cache and the write-back of Debian 13's kernel, which Debian 12 offers too. */
import t from 'tap';
import { testInGuest } from './in-guest.js';

await testInGuest(t, { kernel: '6.12' }, ['posix/shared-file', 'e2e/host/queued-writes']);
