/** Every CI run tests on Debian 12's own kernel that all programs see the same content of a file near a quota. */
import t from 'tap';
import { testInGuest } from './in-guest.js';

await testInGuest(t, { kernel: '6.1' }, ['posix/shared-file'], { OSTRAKA_FILES: '3', TAP_GREP: '/near a quota/' });
