/** Tests the page cache and the write-back of Debian 12's own kernel. */
import t from 'tap';
import { testInGuest } from './in-guest.js';

await testInGuest(t, { kernel: '6.1' }, ['posix/shared-file', 'posix/accepted-writes', 'e2e/host/queued-writes']);
