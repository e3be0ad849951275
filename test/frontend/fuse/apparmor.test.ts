/** Names AppArmor as the cause of a refused mount, in an imitation of Ubuntu's files. */
import { chmod } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { appArmorHint } from '../../../src/frontend/fuse/apparmor.js';
import { run } from '../../support/run.js';
import { cannotMount } from '../daemon.js';

const skip = (await cannotMount()) ?? false;
const kernel = (enabled: string) => ({ module: { apparmor: { parameters: { enabled } } } });
const ubuntu = { sys: kernel('Y\n'), etc: { 'apparmor.d': { fusermount3: '' } }, dev: { fuse: '' } };

t.test('the hint has the rules for exactly this mount point', async (t) => {
  const root = t.testdir(ubuntu);
  t.match(await appArmorHint('/srv/nas', root), 'mount fstype=fuse.ostraka -> "/srv/nas/", umount "/srv/nas/",');
  t.match(await appArmorHint('/srv/a [*]', root), String.raw`umount "/srv/a \[\*\]/",`);
});

t.test('a mount has the hint only if fusermount3 was denied', { skip }, async (t) => {
  const helper = '#!/bin/sh\necho "fusermount3: mount failed: $REASON" >&2; exit 1\n';
  const root = t.testdir({ ...ubuntu, fusermount3: helper, srv: {} });
  await chmod(join(root, 'fusermount3'), 0o755);
  const program = `
    const { mountFuse } = await import('${new URL('../../../src/frontend/fuse/mount.js', import.meta.url).href}');
    for (process.env.REASON of ['Permission denied', 'No such device']) {
      await mountFuse({ mountpoint: 'srv', byHelper: true }).catch(({ code, hint }) => console.log(code, hint));
    }`;
  const asUbuntu = 'cd "$0" && mount --bind sys/module /sys/module && mount --bind etc /etc && PATH=$0 exec "$@"';
  const node = [process.execPath, '--input-type=module', '--eval', program];
  const { stdout } = await run('unshare', ['--mount', 'sh', '-c', asUbuntu, root, ...node]);
  t.match(stdout.split('\n'), [/^EACCES AppArmor/, /^ENODEV (?!AppArmor)/]);
});

for (const [name, change] of Object.entries({
  'it is switched off': { sys: kernel('N\n') },
  'the kernel lacks it': { sys: {} },
  'fusermount3 has no profile': { etc: {} },
  '/dev/fuse cannot be used': { dev: {} },
})) {
  t.test(`AppArmor is not blamed if ${name}`, async (t) => {
    t.equal(await appArmorHint('/srv/nas', t.testdir({ ...ubuntu, ...change })), undefined);
  });
}
