/** Runs the test of coherence on two mounts of one partition, both on this machine's kernel. */
import t from 'tap';
import { testCoherence } from '../../cluster/files/coherence.js';
import { withTwoHosts } from '../../cluster/files/two-hosts.js';
import { cannotRun } from '../../posix/targets.js';

const files = Number(process.env.OSTRAKA_FILES ?? 6);

void t.test('two mounts', { skip: await cannotRun() }, (t) =>
  withTwoHosts(t, undefined, (hosts) => testCoherence(t, hosts, files)),
);
