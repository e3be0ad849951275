/**
 * Tests I13 from outside. It stores marked names, contents and attributes through the mount and S3, and searches every
 * file that Ostraka writes. An unencrypted pool gets the same treatment, to show that the search finds the markers.
 */
import { mkdir, readdir, readFile, symlink, truncate, writeFile } from 'node:fs/promises';
import { join, relative } from 'node:path';
import { constants, inflateSync } from 'node:zlib';
import { CreateBucketCommand, GetObjectCommand, PutObjectCommand } from '@aws-sdk/client-s3';
import t, { type Test } from 'tap';
import { MiB } from '../../../src/base/limits.js';
import { journalFolder } from '../../../src/pool/config/folders.js';
import { readDefinition } from '../../../src/pool/config/pool-definition.js';
import { TestPool } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { S3Pool } from '../../support/s3-pool.js';

/** Every marker is this stem, followed by what it marks and "0". */
const STEM = 'zqxmarkedjvk';
const mark = (what: string): string => `${STEM}${what}0`;
const INDEXED = [
  'bucket',
  'directory',
  'file',
  'inline',
  'key',
  'metadata',
  'snapshot',
  'tag',
  'target',
  'xattr',
  'xattrvalue',
];

const KINDS = {
  segment: /^disk\d\/segments\//,
  'log of a voter': /\/quorum\/log-/,
  'durable replica': /\/replica\.sqlite/,
  'index backup': /^disk\d\/(snapshots|backups)\//,
  export: /^export$/,
  'working replica': /^state\/working\//,
  'audit log': /^state\/[^/]+\.audit\//,
  'daemon log': /^state\/[^/]+\.log$/,
  journal: /\/journal-[^/]+$/,
  'outdated names': /\/outdated-[^/]+$/,
};

/** The forms that a text takes in hexadecimal, in a URL, and in base64 at each alignment. */
function encodings(text: string): string[] {
  const hex = Buffer.from(text).toString('hex');
  const base64 = [0, 1, 2].map((skip) => Buffer.from(text.slice(skip)).toString('base64').slice(0, -4));
  return [hex, hex.toUpperCase(), hex.replace(/../g, '%$&'), encodeURIComponent(text), ...base64];
}

/** Returns what the zlib streams in an export or index backup hold. */
function inflated(bytes: Buffer): Buffer[] {
  if (bytes.toString('latin1', 0, 8) !== 'OSTRAIDX') return [];
  return [...bytes.keys()].flatMap((at) => {
    try {
      return bytes[at] === 0x78 ? [inflateSync(bytes.subarray(at), { finishFlush: constants.Z_SYNC_FLUSH })] : [];
    } catch {
      return [];
    }
  });
}

function markersIn(bytes: Buffer, secret: string): string[] {
  const found = [secret, Buffer.from(secret, 'base64'), ...encodings(secret)].some((form) => bytes.includes(form))
    ? ['secret']
    : [];
  for (let at = bytes.indexOf(STEM); at >= 0; at = bytes.indexOf(STEM, at + 1)) {
    found.push(/^[a-z]*(?=0)/.exec(bytes.toString('latin1', at + STEM.length, at + 40))?.[0] ?? 'cut');
  }
  return found.length === 0 && encodings(STEM).some((form) => bytes.includes(form)) ? ['encoded'] : found;
}

async function filesBelow(folder: string): Promise<string[]> {
  const entries = await readdir(folder, { withFileTypes: true }).catch(() => []);
  const paths = entries.map(async (entry) => {
    const path = join(folder, entry.name);
    if (entry.isDirectory() && entry.name !== 'mnt') return filesBelow(path);
    return entry.isFile() ? [path] : [];
  });
  return (await Promise.all(paths)).flat();
}

/**
 * Searches the disks, the pool's folders and its shared memory. Returns the markers in each kind of file that exists.
 */
async function search({ pool, credentials }: S3Pool): Promise<Record<string, string[]>> {
  const folders = { config: join(pool.root, 'config'), state: join(pool.root, 'state'), run: join(pool.root, 'run') };
  const { poolId } = await readDefinition(folders, pool.name);
  const memory = await journalFolder(folders);
  const shared = (await readdir(memory)).filter((name) => name.endsWith(poolId)).map((name) => join(memory, name));
  const found: Record<string, string[]> = {};
  for (const path of [...(await filesBelow(pool.root)), ...shared]) {
    // A running daemon may delete a file meanwhile.
    const bytes = await readFile(path).catch(() => Buffer.alloc(0));
    const markers = [Buffer.from(path), bytes, ...inflated(bytes)].flatMap((each) =>
      markersIn(each, credentials.secretAccessKey),
    );
    const name = relative(pool.root, path);
    const kind =
      Object.entries(KINDS).find(([, pattern]) => pattern.test(name))?.[0] ?? (markers.length > 0 ? name : 'other');
    found[kind] = [...new Set([...(found[kind] ?? []), ...markers])].sort();
  }
  return found;
}

const Bucket = mark('bucket');
const Key = `${mark('key')} é/"object"`;

async function store({ pool, client }: S3Pool): Promise<void> {
  const directory = pool.at(mark('directory'));
  await mkdir(directory);
  await writeFile(join(directory, mark('file')), mark('inline'));
  await writeFile(join(directory, 'large'), Buffer.alloc(MiB, mark('content').padEnd(4096)));
  await symlink(mark('target'), join(directory, 'link'));
  await run('setfattr', ['-n', `user.${mark('xattr')}`, '-v', mark('xattrvalue'), directory]);
  await client.send(new CreateBucketCommand({ Bucket }));
  // The kernel now knows the bucket's directory, and must be told of new names in it.
  await readdir(pool.at(Bucket));
  const Body = Buffer.alloc(MiB, mark('object').padEnd(4096));
  await client.send(
    new PutObjectCommand({ Bucket, Key, Body, Metadata: { note: mark('metadata') }, Tagging: `note=${mark('tag')}` }),
  );
  for (const name of [mark('snapshot'), mark('deleted')]) await pool.ostraka(['snapshot', 'create', pool.name, name]);
  await pool.ostraka(['snapshot', 'delete', pool.name, mark('deleted')]);
  await pool.ostraka(['index', 'backup', pool.name]);
  await pool.ostraka(['index', 'export', pool.name, join(pool.root, 'export')]);
}

/** Returns the results of the search while the daemon runs, after it was killed, and after a clean stop. */
async function exercise(t: Test, encrypt: boolean): Promise<Record<string, string[]>[]> {
  const pool = await TestPool.create(t, { disks: 3, encrypt });
  pool.env.TMPDIR = join(pool.root, 'tmp');
  await mkdir(pool.env.TMPDIR);
  const s3 = S3Pool.around(t, pool, true);
  await pool.ostraka(['s3', 'enable', pool.name, '--listen', '127.0.0.1:0']);
  await s3.start();
  s3.credentials = await s3.createKey('admin', '--admin');
  await store(s3);
  const running = await search(s3);
  await writeFile(pool.at(mark('late')), mark('late'));
  await pool.kill9();
  const killed = await search(s3);

  // The loss of all data makes both front ends log errors.
  for (const path of await filesBelow(pool.root)) {
    if (KINDS.segment.test(relative(pool.root, path))) await truncate(path);
  }
  await run('umount', ['-l', pool.mountpoint]);
  await s3.start();
  t.equal(await readFile(pool.at(mark('late')), 'utf8'), mark('late'), 'the journal is read back');
  await t.rejects(s3.client.send(new GetObjectCommand({ Bucket, Key })), { name: 'InternalError' });
  await t.rejects(readFile(pool.at(mark('directory'), 'large')), { code: 'EIO' });
  await pool.unmount();
  t.match((await pool.daemonLog()).join('\n'), /a snapshot was deleted[^]*an S3 request failed/);
  const audit = await pool.ostraka(['audit', pool.name, '--operation', 'GetObject', '--json']);
  t.match(JSON.parse(audit.stdout), [{ bucket: Bucket, key: Key }], 'the audit log can be read');
  return [running, killed, await search(s3)];
}

t.jobs = 2;

t.test('no marker is found in an encrypted pool', async (t) => {
  const results = await exercise(t, true);
  t.hasProps(results[0] ?? {}, Object.keys(KINDS), 'each kind of file was searched');
  for (const found of results) {
    t.same(
      Object.entries(found).filter(([, markers]) => markers.length > 0),
      [],
    );
  }
});

t.test('the same search finds them in an unencrypted pool', async (t) => {
  const results = await exercise(t, false);
  const expected: Record<keyof typeof KINDS, readonly string[]> = {
    segment: ['content', 'object'],
    'log of a voter': INDEXED,
    'durable replica': INDEXED,
    'index backup': INDEXED,
    export: INDEXED,
    'working replica': INDEXED,
    'audit log': ['bucket', 'key', 'snapshot'],
    'daemon log': ['bucket', 'deleted', 'key'],
    journal: [...INDEXED, 'late'],
    'outdated names': ['key'],
  };
  t.same(markersIn(Buffer.from('a key'), 'a key'), ['secret']);
  t.notMatch(JSON.stringify(results), '"secret"', 'the secret of a key is sealed in this pool too');
  for (const [kind, markers] of Object.entries(expected)) {
    t.same(
      markers.filter((marker) => !results.some((found) => found[kind]?.includes(marker))),
      [],
      `not found in the ${kind}`,
    );
  }
});
