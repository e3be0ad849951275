/** Runs the test of coherence on two mounts of one partition, of which one is on Debian 12's own kernel. */
import t from 'tap';
import { testCoherence } from '../../cluster/files/coherence.js';
import { withTwoHosts } from '../../cluster/files/two-hosts.js';
import { cannotRun } from '../../posix/targets.js';
import { cannotEmulate, Guest } from '../../support/guest/guest.js';

const files = Number(process.env.OSTRAKA_FILES ?? 3);
const skip = (await cannotRun()) || (await cannotEmulate('6.1'));

void t.test('the second host runs Linux 6.1', { skip }, async (t) => {
  const guest = await Guest.start(t, { kernel: '6.1', processors: 1, reachesHost: true });
  t.match(await guest.shell('uname -r'), /^6\.1\./);
  await withTwoHosts(t, guest, (hosts) => testCoherence(t, hosts, files));
  t.notMatch(await guest.kernelLog(), /\b(BUG|WARNING): /);
});
