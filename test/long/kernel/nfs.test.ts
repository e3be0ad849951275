/**
 * Exports a directory of the mount with the kernel's NFS server as docs/guides/sharing.md says. The kernel's client
 * mounts it over the guest's loopback interface, with NFS 4 and with NFS 3.
 */
import { readFile, writeFile } from 'node:fs/promises';
import { join, relative } from 'node:path';
import t from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { adapted, codeBlocks } from '../../support/code-blocks.js';
import { cannotEmulate, Guest } from '../../support/guest/guest.js';
import { until } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { randomFile } from '../../support/tree.js';
import { DISK_BYTES, GuestPool, hostFolder, lines, MOUNTPOINT, POOL, WAIT_MS } from './guest-pool.js';
import { installNfs, lacksNfsServer, SERVER_ROOT, startNfsServer, stopNfsServer } from './nfs-server.js';

const UID = 1234;
const EXPORTED = `${MOUNTPOINT}/family`;
/** The mount point as the server names it. */
const SERVED_MOUNTPOINT = `/${relative(SERVER_ROOT, MOUNTPOINT)}`;
/** Locks of NFS 3 need rpc.statd, and never reach the daemon. */
const CLIENTS = { nfs4: 'vers=4.2', nfs3: 'vers=3,nolock' };
const WRITERS = [0, 1, 2, 3];
const PART_MIB = 8;

const skip = (await cannotEmulate('6.1')) || lacksNfsServer();

/** Creates the files that the clients copy, and returns their directory. */
async function makeOriginals(): Promise<string> {
  const folder = await hostFolder();
  await randomFile(join(folder, 'large'), WRITERS.length * PART_MIB * MiB);
  await randomFile(join(folder, 'small'), 100_000);
  const script = `
    mkdir -p tree/deep/er tree/many
    cp -rp /usr/include/asm-generic tree/
    cp small 'tree/deep/er/ünusual name'
    ln 'tree/deep/er/ünusual name' tree/hard
    ln -s deep/er tree/soft
    truncate -s 3M tree/sparse
    for n in $(seq 150); do echo $n >tree/many/$(printf %0200d $n); done
    chown -hR ${UID}:${UID} .
  `;
  await run('sh', ['-ec', script], { cwd: folder });
  return folder;
}

t.test("an export through the kernel's server", { skip }, async (t) => {
  const originals = await makeOriginals();
  const guest = await Guest.start(t, { kernel: '6.1', processors: 1, diskBytes: DISK_BYTES });
  const pool = await GuestPool.create(t, guest);
  const asUser = async (cwd: string, script: string): Promise<string> => {
    const user = [`--reuid=${UID}`, `--regid=${UID}`, '--clear-groups'];
    const { stdout } = await guest.run('setpriv', [...user, 'env', '-C', cwd, 'sh', '-ec', script], { cwd: '/' });
    return stdout;
  };
  // The user may have no access to the host's temporary directory.
  const source = '/scratch/originals';
  await guest.run('cp', ['-a', originals, source]);

  const [, example = ''] = await codeBlocks('docs/guides/sharing.md', 'NFS', 'text');
  await guest.run('install', ['-d', '-o', String(UID), EXPORTED]);
  await installNfs(guest, adapted(example, { '/srv/photos': SERVED_MOUNTPOINT, '192.168.1.0/24': '127.0.0.1' }));
  await startNfsServer(guest);

  for (const [name, options] of Object.entries(CLIENTS)) {
    await t.test(`a client with ${options} writes and reads`, async (t) => {
      const client = `/scratch/${name}`;
      const own = `${client}/${name}`;
      await guest.shell(`mkdir ${client}; mount -t nfs -o ${options} 127.0.0.1:${SERVED_MOUNTPOINT}/family ${client}`);
      await t.rejects(guest.run('mkdir', [own]), /Permission denied/, 'root has no rights');
      await asUser(client, `mkdir ${name}`);

      await asUser(own, `rsync -aH ${source}/ .`);
      const writePart = (part: number): Promise<string> => {
        const start = part * PART_MIB;
        const range = `bs=1M skip=${start} seek=${start} count=${PART_MIB}`;
        return asUser(own, `dd if=${source}/large of=parts ${range} oflag=direct conv=notrunc; cp small small${part}`);
      };
      await Promise.all(WRITERS.map(writePart));
      await asUser(own, 'cp -r tree/deep gone; mv gone going; rm -r going');

      await pool.dropCaches();
      t.equal(await asUser(own, `diff -r ${source}/tree tree; cmp ${source}/large parts`), '', 'it reads its files');
    });
  }

  const remount = async (): Promise<void> => {
    const refusal = await pool.ostraka(['unmount', POOL], { mayFail: true });
    t.match(refusal.stderr, /is in use/, 'the server keeps the pool mounted');
    await stopNfsServer(guest);
    // Dropping the caches now would hang, because the client returns its delegations to the server.
    await pool.ostraka(['unmount', POOL]);
    await pool.mount();
    await startNfsServer(guest);
  };
  const events = {
    'dropped caches': () => guest.shell('exportfs -f'),
    'a restart of the daemon': () => pool.ostraka(['restart', POOL]),
    'a new mount': remount,
  };

  /**
   * Starts a program that keeps a working directory and two open files on a client. The returned function lets it use
   * them, and returns its output.
   */
  const hold = async (name: string, folder: string): Promise<() => Promise<string>> => {
    const ready = guest.sharedFile(`${folder}-ready`);
    const resume = guest.sharedFile(`${folder}-resume`);
    await guest.run('install', ['-m', '666', '/dev/null', ready.inGuest]);
    const output = asUser(
      `/scratch/${name}`,
      `mkdir -p ${folder}/inner; cd ${folder}/inner; cp ${source}/small read; echo before >written
      exec 3<read 4>>written
      echo ready >>${ready.inGuest}
      until [ -e ${resume.inGuest} ]; do sleep 1; done
      cmp ${source}/small - <&3; echo after >&4; sync written; mkdir made; ls; cat written`,
    ).catch(String);
    await until('the files are open', async () => (await readFile(ready.onHost, 'utf8')) !== '', WAIT_MS);
    return async () => {
      await writeFile(resume.onHost, '');
      return output;
    };
  };

  for (const [round, [event, cause]] of Object.entries(events).entries()) {
    const holders = new Map<string, () => Promise<string>>();
    for (const name of Object.keys(CLIENTS)) {
      const folder = `${name}-held${round}`;
      holders.set(name, await hold(name, folder));
      // A client could otherwise replace a stale handle by looking up its path.
      await guest.run('mv', [`${EXPORTED}/${folder}`, `${EXPORTED}/${folder}-moved`]);
    }
    await cause();
    await pool.dropCaches();
    for (const [name, resume] of holders) {
      t.equal(await resume(), 'made\nread\nwritten\nbefore\nafter\n', `the handles of ${name} survive ${event}`);
    }
  }

  for (const name of Object.keys(CLIENTS)) await guest.run('umount', [`/scratch/${name}`]);
  await stopNfsServer(guest);
  await pool.remountWithout([]);
  for (const name of Object.keys(CLIENTS)) {
    const own = `${EXPORTED}/${name}`;
    const changes = await guest.shell(`rsync -aH --omit-dir-times --checksum --dry-run -i ${source}/ ${own}`);
    t.same(lines(changes), [], `the mount has the content, links, modes, owners and times that ${name} wrote`);
    t.same(await pool.differences(`${source}/large`, `${own}/parts`), [], 'the parts of concurrent writers');
    for (const part of WRITERS) t.same(await pool.differences(`${source}/small`, `${own}/small${part}`), []);
    const written = await guest.shell(`cat ${EXPORTED}/${name}-held*/inner/written`);
    t.equal(written, 'before\nafter\n'.repeat(Object.keys(events).length), 'and what it wrote through old handles');
  }
  await pool.check(t);
});
