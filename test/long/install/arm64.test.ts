/**
 * Builds the archive for arm64, runs it under qemu-user, and moves pools between the architectures. Debian has no Node
 * that is new enough, so OSTRAKA_ARM64_NODE names the executable in Node's official archive for linux-arm64.
 */
import t from 'tap';
import { bundlePath } from '../../../src/base/entry-points.js';
import { unpackedFolder } from '../../../src/packaging/target.js';
import { lacking } from '../../support/place.js';
import { run } from '../../support/run.js';
import { buildArchive, LIMIT_MS, PRIVATE, scratchFolder } from './builds.js';

const NODE_FOR_ARM64 = process.env.OSTRAKA_ARM64_NODE;

/** A user namespace has its own table of interpreters, so the machine's stays as it is. */
const NAMESPACES = ['--user', '--map-root-user', ...PRIVATE];
const MOUNT_TABLE = 'mount -t binfmt_misc none /proc/sys/fs/binfmt_misc';

/**
 * The daemon has the architecture of the command that mounts the pool, and does all the work. The other commands only
 * send it requests, so they are spared the emulation.
 */
const MOVE_POOL = `
${MOUNT_TABLE}
# The bytes 18 and 19 of an ELF file name its machine.
echo ":arm64:M:18:\\\\xb7\\\\x00::$(command -v qemu-aarch64):" >/proc/sys/fs/binfmt_misc/register
mount -t tmpfs tmpfs /dev/shm
export OSTRAKA_CONFIG_DIR=$PWD/config OSTRAKA_STATE_DIR=$PWD/state OSTRAKA_RUN_DIR=/dev/shm/run
amd64() { "$NODE" "$BUNDLE" "$@"; }
arm64() { "$ARCHIVE/ostraka/bin/ostraka" "$@"; }
writer=$1 reader=$2 compression=$3
shift 3

mkdir disk{1..6} new{1,2} mount files
head -c 32 /dev/urandom >key
for bytes in 0 1 63 4097 70001 1048577 9000001; do head -c $bytes /dev/urandom >files/größe-$bytes; done
seq 500000 >files/numbers

$writer init pool --disk disk? "$@"
$writer mount pool mount
amd64 settings pool compression=$compression
cp -r files mount/
amd64 where mount/files/numbers
amd64 unmount pool

# Only the disks and the definition move to another machine.
rm -rf disk1 disk2 state/* /dev/shm/*
$reader mount pool mount
diff -r files mount/files
amd64 disk replace pool "$PWD/disk1" new1
amd64 disk replace pool "$PWD/disk2" new2
amd64 heal pool --watch
amd64 scrub pool --watch
amd64 check pool
amd64 unmount pool

# Now every read depends on the healed shards.
rm -rf disk3 disk4 state/* /dev/shm/*
$writer mount pool mount
diff -r files mount/files
amd64 unmount pool`;

const KINDS = {
  plain: ['off'],
  'encrypted and compressed': ['zstd', '--encrypt', '--key-file', 'key', '--remember-key-file'],
};

async function cannotEmulate(): Promise<string | false> {
  if (NODE_FOR_ARM64 === undefined) return 'OSTRAKA_ARM64_NODE is not set';
  if (process.arch !== 'x64') return 'this machine is not amd64';
  const { code } = await run('unshare', [...NAMESPACES, 'sh', '-c', MOUNT_TABLE], { mayFail: true });
  return code !== 0 && 'a private binfmt_misc needs user namespaces and Linux 6.7';
}

const skip = (await lacking('qemu-aarch64', 'aarch64-linux-gnu-g++', 'patchelf')) || (await cannotEmulate());

t.test('the archive for arm64', { skip }, async (t) => {
  const out = await scratchFolder(t);
  const archive = await buildArchive(out, NODE_FOR_ARM64);
  t.match(archive.path, /-linux-arm64\.tar\.gz$/);
  t.notMatch(archive.notes, /not self-contained/);
  await run('tar', ['-xf', archive.path], { cwd: out });
  const env = {
    PATH: process.env.PATH,
    NODE: process.execPath,
    BUNDLE: bundlePath('ostraka'),
    ARCHIVE: out,
    QEMU_LD_PREFIX: unpackedFolder('arm64-libraries'),
    // The default processor authenticates pointers, which is slow to emulate.
    QEMU_CPU: 'cortex-a72',
  };

  for (const [kind, options] of Object.entries(KINDS)) {
    for (const [writer, reader] of [
      ['amd64', 'arm64'],
      ['arm64', 'amd64'],
    ] as const) {
      await t.test(`a pool from ${writer}, ${kind}, is read, healed and scrubbed on ${reader}`, async (t) => {
        const args = [...NAMESPACES, 'bash', '-euc', MOVE_POOL, 'bash', writer, reader, ...options];
        const { stdout } = await run('unshare', args, { cwd: await scratchFolder(t), env, limitMs: LIMIT_MS });
        t.match(stdout, /6 disks read[^]*No record is damaged or missing[^]*has no faults/);
        t.equal(/\(ratio \d/.test(stdout), kind !== 'plain', 'only a compressed file has a ratio');
      });
    }
  }
});
