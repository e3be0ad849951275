/**
 * Set-id bits that a change of the file has cleared are never shown afterwards (xfstests generic/355, 683, 684 and
 * 685).
 */
import { chmod, chown, writeFile } from 'node:fs/promises';
import t from 'tap';
import { TestPool } from '../support/pool.js';
import { run } from '../support/run.js';

const NOBODY = 65534;

/** Shell commands that change the file "$0". */
const changes: Readonly<Record<string, string>> = {
  'buffered write': 'echo new >>"$0"',
  'direct write': 'dd if=/dev/zero of="$0" bs=4k count=1 oflag=direct conv=notrunc status=none',
  truncate: 'truncate -s 100 "$0"',
  'open with O_TRUNC': ': >"$0"',
  fallocate: 'fallocate -o 64k -l 64k "$0"',
  'punch hole': 'fallocate -p -o 64k -l 64k "$0"',
  'zero range': 'fallocate -z -o 64k -l 64k "$0"',
  copy_file_range: 'xfs_io -c "copy_range -l 4k $1" "$0"',
};

/** The mode before, the file's group, and the mode that an unprivileged change leaves. */
const modes = [
  [0o6777, 0, '777'],
  [0o6666, 0, '666'],
  [0o2676, 0, '676'],
  [0o6666, NOBODY, '2666'],
] as const;

t.test('stat shows the new mode at once', { skip: process.geteuid?.() !== 0 && 'needs root' }, async (t) => {
  const pool = await TestPool.create(t, { disks: 1 });
  await chmod(pool.root, 0o755);
  await pool.mount();
  await writeFile(pool.at('source'), Buffer.alloc(4096, 1));
  let files = 0;
  // stat(1) asks for the mode alone, which the kernel answers from its cache even when it knows that the size has
  // changed.
  const modeAfter = async (command: string, uid: number, mode: number, gid: number): Promise<string> => {
    const path = pool.at(`file-${files}`);
    files++;
    await writeFile(path, Buffer.alloc(192 * 1024, 'X'));
    await chown(path, 0, gid);
    await chmod(path, mode);
    const script = `stat -c %a "$0" >/dev/null && ${command} && stat -c %a "$0"`;
    const user = [`--reuid=${uid}`, `--regid=${uid}`, '--clear-groups'];
    return (await run('setpriv', [...user, 'sh', '-c', script, path, pool.at('source')])).stdout.trim();
  };
  for (const [what, command] of Object.entries(changes)) {
    for (const [mode, gid, left] of modes) {
      t.equal(await modeAfter(command, NOBODY, mode, gid), left, `${what}, ${mode.toString(8)}`);
    }
    t.equal(await modeAfter(command, 0, 0o6777, 0), '6777', `${what} by root keeps the bits`);
  }
  t.equal(await modeAfter('chown 5 "$0"', 0, 0o6777, 0), '777', 'chown');
});
