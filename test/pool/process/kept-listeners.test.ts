/** Tests that a daemon recognises a successor to which it can pass its listening sockets. */
import t from 'tap';
import { bundlePath, entryPath } from '../../../src/base/entry-points.js';
import { takesListeners } from '../../../src/pool/process/kept-listeners.js';

t.test('both forms of this build take the sockets over', async (t) => {
  t.ok(takesListeners(['node', bundlePath('daemon')]));
  t.ok(takesListeners(['node', entryPath('daemon')]));
  t.notOk(takesListeners(['node', '/release-0.2.0/dist/src/daemon/main.js']));
});
