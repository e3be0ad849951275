/** Upgrades the package of the previous release while programs write through the mount and over S3. */
import { randomBytes } from 'node:crypto';
import { copyFile, mkdir, open, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { S3 } from '@aws-sdk/client-s3';
import t, { type Test } from 'tap';
import type { NewKeyReport } from '../../../src/admin/accounts/reports.js';
import { packageRoot } from '../../../src/base/package-root.js';
import { exists, sleep } from '../../support/pool.js';
import { run } from '../../support/run.js';
import { previousRelease } from '../operations/release.js';
import { openOverview } from './console.js';
import { skip as lacksMachine } from './isolation.js';
import { eventually, Server } from './server.js';

const SERVICE = 'ostraka@nas.service';
/** With these, the writers cannot fill the pool before the test times out. */
const PIECE_BYTES = 20_000;
const PAUSE_MS = 100;

/** Writes one random piece after another, until it is stopped or a write fails. */
class Writer {
  readonly pieces: Buffer[] = [];
  readonly #ended: Promise<void>;
  #isStopped = false;

  constructor(write: (piece: Buffer, index: number) => Promise<unknown>) {
    this.#ended = this.#run(write);
    this.#ended.catch(() => {
      this.#isStopped = true;
    });
  }

  async #run(write: (piece: Buffer, index: number) => Promise<unknown>): Promise<void> {
    while (!this.#isStopped) {
      const piece = randomBytes(PIECE_BYTES);
      await write(piece, this.pieces.length);
      this.pieces.push(piece);
      await sleep(PAUSE_MS);
    }
  }

  /** Waits for ten more pieces, and throws the error of a failed write. */
  async goesOn(): Promise<void> {
    const wanted = this.pieces.length + 10;
    await eventually('the writer goes on', async () => this.#isStopped || this.pieces.length >= wanted);
    if (this.#isStopped) await this.#ended;
  }

  stop(): Promise<void> {
    this.#isStopped = true;
    return this.#ended;
  }
}

async function enableS3(t: Test, server: Server): Promise<S3> {
  const key = JSON.parse(await server.shell('ostraka key create nas ann --json')) as NewKeyReport;
  await server.shell('ostraka s3 enable nas; ostraka bucket create nas objects --owner ann');
  const s3 = new S3({
    endpoint: 'http://127.0.0.1:9000',
    credentials: { accessKeyId: key.access_key, secretAccessKey: key.secret_key },
    region: 'us-east-1',
    forcePathStyle: true,
    defaultsMode: 'legacy',
    // The daemon of the release does not pass its port on.
    maxAttempts: 12,
  });
  t.teardown(() => s3.destroy());
  return s3;
}

/** The release packages only a Node that has a file for its licence, which this machine's may lack. */
async function copyNode(prefix: string): Promise<string> {
  const node = join(prefix, 'bin/node');
  await mkdir(join(prefix, 'bin'), { recursive: true });
  await copyFile(process.execPath, node);
  await writeFile(join(prefix, 'LICENSE'), 'This copy of Node is only for a test.\n');
  return node;
}

const { skip, program } = lacksMachine === false ? await previousRelease(t) : { skip: lacksMachine, program: '' };

t.test('the package of 0.6.0 is upgraded under load', { skip }, async (t) => {
  const release = join(program, '../../../..');
  if (!(await exists(join(release, 'dist/web')))) await run('sh', [join(release, 'src/web/build.sh')]);
  const server = await Server.create(t);
  const { container } = server;
  const { mails } = await server.startMailProvider(t);
  const [released, current] = await Promise.all([
    server.buildPackage(release, '/released', [], await copyNode(join(release, 'node'))),
    server.buildPackage(packageRoot, '/current', ['--only=deb']),
    server.boot(),
  ]);
  await server.shell(`apt-get install -y ${released}`);
  t.match(await server.shell('ostraka --version'), /^0\.6\.0/);
  await server.setUp();
  await server.shell('cp /usr/bin/perl /srv/nas/old; mkdir /srv/nas/files; ostraka backup run nas daily');
  const s3 = await enableS3(t, server);

  const inPool = (path: string): string => container.mountedFile(`/srv/nas/${path}`);
  const openFile = await open(inPool('log'), 'a');
  const log = new Writer((piece) => openFile.appendFile(piece).then(() => openFile.sync()));
  const files = new Writer((piece, index) => writeFile(inPool(`files/${index}`), piece));
  const objects = new Writer((Body, index) => s3.putObject({ Bucket: 'objects', Key: String(index), Body }));
  const writers = [log, files, objects];
  try {
    await Promise.all(writers.map((writer) => writer.goesOn()));
    t.match(await server.shell(`apt-get install -y ${current} 2>&1`), /Restarted the daemon of pool "nas"/);
    await Promise.all(writers.map((writer) => writer.goesOn()));
  } finally {
    await Promise.allSettled(writers.map((writer) => writer.stop()));
    await openFile.close();
  }
  const pid = await container.show(SERVICE, 'MainPID');
  t.equal(
    await server.shell(`readlink /proc/${pid}/exe`),
    await server.shell('realpath /usr/lib/ostraka/current/node'),
  );
  t.equal(await container.show(SERVICE, 'NRestarts'), '0');
  t.match(await openOverview(), { points: Array }, 'doctor works under the unit that the release has written');
  t.same(await server.faults(), []);

  await server.reboot();
  t.ok(Buffer.concat(log.pieces).equals(await readFile(inPool('log'))), 'the open file is complete');
  for (const [directory, { pieces }] of Object.entries({ files, objects })) {
    const found: Buffer[] = [];
    for (const index of pieces.keys()) found.push(await readFile(inPool(`${directory}/${index}`)));
    t.ok(Buffer.concat(found).equals(Buffer.concat(pieces)), `all ${pieces.length} ${directory} are complete`);
  }
  const mailsBefore = mails.length;
  await server.shell(`
    ostraka backup restore nas --from daily --path old --into restored
    cmp /usr/bin/perl /srv/nas/restored/old
    ostraka backup run nas daily
    ostraka check nas --data
    ostraka alert test nas`);
  await eventually('the alert arrives', async () => mails.length > mailsBefore);
  t.same(await server.faults(), []);
  await server.shell('ostraka systemd install nas /srv/nas; systemctl stop ostraka@nas');
  t.match(await server.shell('touch /srv/nas/stray 2>&1 || true'), 'Operation not permitted');
});
