/** Keeps a test's mount namespace from disturbing the tests that run beside it. */
import { tmpdir } from 'node:os';
import { shellWordForMessage } from '../../src/base/printable.js';

/**
 * Returns the shell command with which a new mount namespace drops its copies of other tests' mounts. They would keep
 * those pools from being unmounted, and their loop devices busy.
 * @param own the mounts below this directory stay
 */
export function detachOtherMounts(own?: string): string {
  const ofTests = `findmnt -rno TARGET | grep -F ${shellWordForMessage(`${tmpdir()}/`)}`;
  const ofOthers = own === undefined ? ofTests : `${ofTests} | grep -vF ${shellWordForMessage(own)}`;
  return `{ ${ofOthers} | sort -r | xargs -r -n 1 umount -c -l || true; } 2>/dev/null`;
}
