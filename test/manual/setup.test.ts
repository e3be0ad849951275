/** Checks the plan in the guide to `ostraka setup`. e2e/starting/setup.test.ts carries it out. */
import t from 'tap';
import { Guide } from '../support/manual/guide.js';
import { Machine } from '../support/manual/machine.js';

t.test('the dry run shows the plan', async (t) => {
  const machine = await Machine.withDisks(t, 'nas', ['a', 'b', 'c', 'usb']);
  machine.replace({ 'smtp.example.org': 'localhost' });
  await machine.shell('umask 077; echo dummy-password | tee smtp.password >console.password');
  const guide = await Guide.open(t, 'docs/start/setup.md', machine);
  // The plan must not depend on whether the test's machine runs systemd.
  await guide.run('--dry-run', { append: '--no-boot' });
  await guide.finish();
});
