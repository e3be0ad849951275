/**
 * The codec must not depend on the layout of ISA-L's tables, and a pool must not start with a library that computes
 * wrong results.
 */
import { mkdtemp, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import { nativeIo } from '../../../src/base/native/native-io.js';
import { packageRoot } from '../../../src/base/package-root.js';
import { TestPool } from '../../support/pool.js';
import { run } from '../../support/run.js';

const folder = await mkdtemp(join(tmpdir(), 'ostraka-isal-'));
t.teardown(() => rm(folder, { recursive: true, force: true }));
const source = join(packageRoot, 'test', 'native', 'io', 'fake-isal.c');
await run('gcc', ['-O2', '-shared', '-fPIC', '-Wl,-soname,libisal.so.2', '-o', join(folder, 'libisal.so.2'), source]);

/** Evaluates an expression in a process that uses the stand-in library, and returns what it yields. */
async function withFake(fault: string, expression: string): Promise<string> {
  const module = (path: string): string =>
    JSON.stringify(fileURLToPath(new URL(`../../../src/${path}.js`, import.meta.url)));
  const program = `
    import { readFileSync } from 'node:fs';
    import { nativeIo } from ${module('base/native/native-io')};
    import { NativeStripeIo } from ${module('data/disk/device/native-stripe')};
    import { encodeShard } from ${module('../test/support/simulated/reference-codec')};
    const io = nativeIo();
    if (!readFileSync('/proc/self/maps', 'utf8').includes(${JSON.stringify(folder)})) throw new Error('the stand-in was not loaded');
    console.log(await (${expression}));`;
  const env = { LD_LIBRARY_PATH: folder, FAKE_ISAL_FAULT: fault };
  return (await run(process.execPath, ['--input-type=module', '-e', program], { env })).stdout.trim();
}

void t.test('the installed library passes the self-test', async (t) => {
  for (const code of ['1+0', '1+1', '2+1', '4+2', '8+4', '28+4', '16+16', '1+31', '32+0']) {
    const [k = 0, m = 0] = code.split('+').map(Number);
    t.equal(nativeIo().checkCodec(k, m), '', code);
  }
});

void t.test('every subset of the parity rows is right with packed tables', async (t) => {
  const wrongShards = `Array.from({ length: 16 }, (_, rows) => {
    const data = Array.from({ length: 5 }, () => crypto.getRandomValues(new Uint8Array(200)));
    const parity = [0, 1, 2, 3].map((row) => (rows & (1 << row) ? new Uint8Array(200) : undefined));
    io.rebuild(5, 4, [...data, ...Array(4)], [...Array(5), ...parity]);
    return parity.filter((shard, row) => shard && Buffer.compare(shard, encodeShard(data, 5 + row)) !== 0).length;
  }).reduce((a, b) => a + b)`;
  t.equal(await withFake('', wrongShards), '0');
  t.equal(await withFake('', 'io.checkCodec(4, 2) + io.checkCodec(8, 4)'), '');
});

void t.test('the self-test finds each kind of wrong result', async (t) => {
  const expected = {
    crc: /^the CRC32C of 16384 bytes is wrong$/,
    'row-crc': /^the CRC32 of 100 bytes is wrong$/,
    'one-row': /^encoding 64 bytes of shard 4|^reconstructing/,
    'all-rows': /^encoding 64 bytes of shard 5|^reconstructing/,
    tail: /^encoding 333 bytes/,
    decode: /^reconstructing 13 bytes of shard 0/,
  };
  for (const [fault, message] of Object.entries(expected)) {
    t.match(await withFake(fault, 'io.checkCodec(4, 2)'), message, fault);
  }
});

void t.test('a code that is not the one of the pool is tested before its first use', async (t) => {
  const store = `new NativeStripeIo('4+1').store({ k: 4, m: 2, shardBytes: 4096 }, new Uint8Array(1), []).catch((error) => error.message)`;
  t.match(await withFake('all-rows', store), /failed the self-test of the 4\+2 erasure code/);
});

void t.test('a pool does not start with a library that computes wrong parity', async (t) => {
  const pool = await TestPool.create(t);
  const files = (): Promise<string[][]> => Promise.all(pool.disks.map((disk) => readdir(disk, { recursive: true })));
  const before = await files();
  const env = { ...pool.env, LD_LIBRARY_PATH: folder, FAKE_ISAL_FAULT: 'one-row' };
  for (const args of [
    ['mount', pool.name, pool.mountpoint],
    ['check', pool.name],
    ['recover', pool.name],
  ]) {
    const { code, stderr } = await pool.ostraka(args, { env, mayFail: true });
    t.not(code, 0, args.join(' '));
    t.match(
      stderr,
      /ISA-L library failed the self-test of the 4\+2 erasure code[^]*Install another version/,
      args.join(' '),
    );
  }
  t.same(await files(), before, 'no file was added to the disks');
});
