/**
 * `ostraka demo`, which `npm start` runs: mounts a pool of six directories in the user's data directory and serves S3,
 * until Ctrl-C.
 */
import { lstat, mkdir } from 'node:fs/promises';
import { homedir } from 'node:os';
import { join, resolve } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type { NewKeyReport } from '../../../admin/accounts/reports.js';
import type { BucketReport } from '../../../admin/buckets/reports.js';
import { refuseMountedPool } from '../../../admin/client/pool-status.js';
import { importPool } from '../../../admin/offline/import-pool.js';
import type { DaemonClient } from '../../../admin/operations.js';
import { allPages } from '../../../admin/paging.js';
import { ControlClient } from '../../../admin/socket/control-client.js';
import { isErrno, crashOnBug, OperatingError, asOperatingError } from '../../../base/errors.js';
import { shellWordForMessage } from '../../../base/printable.js';
import { SUPERBLOCK_FILE } from '../../../data/disk/identity/superblock.js';
import { areAllMarked } from '../../../data/disk/identity/unfinished.js';
import { placeOpener } from '../../../data/disk/places.js';
import type { ConsoleSettings } from '../../../pool/config/console-settings.js';
import { ownUid, type Folders, poolPaths } from '../../../pool/config/folders.js';
import {
  readDefinition,
  storeS3Settings,
  storeConsoleSettings,
  findDefinition,
} from '../../../pool/config/pool-definition.js';
import { DEFAULT_REGION, type S3Settings, parseListen } from '../../../pool/config/s3-settings.js';
import type { S3Report } from '../../../admin/monitoring/api/server-report.js';
import { userFolder } from '../../../pool/config/units.js';
import { createPool } from '../../../pool/offline/create-pool.js';
import type { Launched } from '../../../pool/process/launch.js';
import { command } from '../../shared/command.js';
import type { CommandContext } from '../../shared/context.js';
import type { Output } from '../../shared/output.js';
import { closing } from '../../shared/with-pool.js';
import { waitInForeground } from './foreground.js';
import { mountPool } from './mount.js';

/** The name of the pool, and of its user and its bucket. */
const DEMO = 'demo';
const DISKS = 6;

const consoleSettings = (port: number): ConsoleSettings => ({ host: '127.0.0.1', port });
const s3Settings = (port: number): S3Settings => ({
  ...consoleSettings(port),
  region: DEFAULT_REGION,
  signatureV2: false,
});

export const demo = command('demo', 'mount a demo pool of six directories until Ctrl-C; the first run creates it', {
  takes: {
    '[MOUNTPOINT]': 'the mount point (default: ~/ostraka)',
    '--port <PORT>': { about: 'the port for S3; another is used if it is taken', default: '9000' },
    '--console-port <PORT>': { about: 'the same for the console', default: '9001' },
  },
  examples: ['/tmp/ostraka'],
}).action(async ({ context, folders, output }, given) => {
  const port = parseListen(given.port).port;
  const consolePort = parseListen(given.consolePort).port;
  const disks = await preparePool(context);
  await forgetPorts(folders, port, consolePort);
  const mountpoint = given.mountpoint === undefined ? join(homedir(), 'ostraka') : resolve(given.mountpoint);
  await mkdir(mountpoint, { recursive: true }).catch((error: NodeJS.ErrnoException) => {
    // Such an error comes from the mount of a killed daemon, which mounting cleans up. Mounting also reports anything
    // else that is in the way.
    if (error.code !== 'ENOTCONN' && error.code !== 'EEXIST') throw error;
  });
  const launched = await mountPool(context, DEMO, mountpoint, [], 'foreground with log file');
  const s3 = await prepare(context, launched, 'S3', (client) => startS3(client, port));
  const link = await prepare(context, launched, 'the console', (client) => startConsole(client, consolePort));
  if (!launched.isStopping()) printTour(output, { mountpoint, disks, s3, link, logPath: launched.logPath });
  await waitInForeground(launched);
  output.line(`Unmounted. The data is in ${parent(disks)}.`);
});

interface DemoS3 {
  readonly server: S3Report | null;
  readonly key: NewKeyReport;
  readonly bucket: BucketReport;
}

interface Tour {
  readonly mountpoint: string;
  readonly disks: readonly string[];
  readonly s3: DemoS3 | undefined;
  /** The sign-in link of the console. */
  readonly link: string | undefined;
  readonly logPath: string | undefined;
}

function printTour(output: Output, { mountpoint, disks, s3, link, logPath }: Tour): void {
  const ostraka = `${process.env.npm_lifecycle_event === 'start' ? 'npx ' : ''}ostraka`;
  const { bold, cyan } = output.colours;
  const secondDisk = disks[1] ?? '';
  const drive = shellWordForMessage(mountpoint);
  const disk = shellWordForMessage(secondDisk);
  const away = shellWordForMessage(`${secondDisk}.gone`);
  const suggest = (...commands: string[]): void => output.lines(commands.map((text) => `    ${cyan(text)}`));
  output.line();
  output.paragraph(
    bold(`Pool "${DEMO}" is mounted at ${mountpoint}, with code 4+2 over six directories in ${parent(disks)}.`),
  );
  output.paragraph(
    'This demo does not protect your data: its six directories share one disk. ' +
      'In a real pool, put each on its own disk.',
  );
  output.line();
  if (link !== undefined) {
    output.line(`Open the console with this link. It works once; "${ostraka} console login ${DEMO}" prints another.`);
    suggest(link);
    output.line();
  }
  output.line('Try this in another terminal:');
  suggest(`cp -a /usr/include ${drive}/`, `${ostraka} status ${DEMO}`);
  output.line(`  Then take a disk away (any two may fail), and read everything back:`);
  suggest(`mv ${disk} ${away}`, `diff -r /usr/include ${drive}/include && echo identical`, `mv ${away} ${disk}`);
  if (typeof s3?.server?.endpoint === 'string') {
    const { server, key, bucket } = s3;
    output.line(`  Or store a file through S3, and find it in the mount:`);
    suggest(
      `export AWS_ACCESS_KEY_ID=${key.access_key} AWS_SECRET_ACCESS_KEY=${key.secret_key} AWS_REGION=${server.region}`,
    );
    suggest(`aws s3 cp /etc/os-release s3://${bucket.bucket}/ --endpoint-url ${server.endpoint}`);
    suggest(`cat ${shellWordForMessage(join(mountpoint, bucket.path ?? '', 'os-release'))}`);
  }
  output.line();
  output.line(`The daemon logs to ${logPath ?? ''}`);
  output.line('Ctrl-C unmounts the pool. Your files will still be there at the next start.');
}

/** Forgets the ports of the last demo, which may be taken by now. Settings that the user chose are kept. */
async function forgetPorts(folders: Folders, s3Port: number, consolePort: number): Promise<void> {
  const definition = await readDefinition(folders, DEMO);
  await refuseMountedPool(folders, definition);
  if ([s3Port, 0].some((each) => isDeepStrictEqual(definition.s3, s3Settings(each)))) {
    await storeS3Settings(folders, DEMO, undefined);
  }
  if ([consolePort, 0].some((each) => isDeepStrictEqual(definition.console, consoleSettings(each)))) {
    await storeConsoleSettings(folders, DEMO, undefined);
  }
}

/** The mount is still of use if this fails, as it does on a read-only pool. */
async function prepare<T>(
  { folders, output }: CommandContext,
  launched: Launched,
  what: string,
  start: (client: DaemonClient) => Promise<T>,
): Promise<T | undefined> {
  try {
    const client = await ControlClient.connect(poolPaths(folders, DEMO).socket);
    if (client === undefined) return undefined;
    return await closing(client, () => start(client));
  } catch (thrown) {
    const { message } = asOperatingError(thrown);
    if (!launched.isStopping()) output.warning(`${what} could not be set up: ${message}`);
    return undefined;
  }
}

/** Starts a server on `port` or, if that is taken, on a port that the kernel chooses. */
function onFreePort<T>(port: number, enable: (port: number) => Promise<T>): Promise<T> {
  return enable(port).catch((error: unknown) => {
    if (!isErrno(error, 'EADDRINUSE')) throw error;
    return enable(0);
  });
}

/** Sets up a server on the loopback address, a bucket, and a new key. */
async function startS3(client: DaemonClient, port: number): Promise<DemoS3> {
  const status = await client.request({ verb: 'status' });
  const server =
    status.s3 ?? (await onFreePort(port, (at) => client.request({ verb: 's3', settings: s3Settings(at) })));
  // The secret of an earlier key cannot be shown again.
  for (const { user, access_key: id } of await allPages(client, 'key-list')) {
    if (user === DEMO) await client.request({ verb: 'key-delete', id });
  }

  const key = await client.request({
    verb: 'key-create',
    user: DEMO,
    admin: true,
    uid: ownUid(),
    gid: process.getegid?.(),
  });
  const buckets = await allPages(client, 'bucket-list');
  let bucket = buckets.find((each) => each.bucket === DEMO);
  bucket ??= await client.request({ verb: 'bucket-create', name: DEMO, owner: DEMO });
  return { server, key, bucket };
}

/** Returns a sign-in link. */
async function startConsole(client: DaemonClient, port: number): Promise<string> {
  const status = await client.request({ verb: 'status' });
  if (status.console === null) {
    await onFreePort(port, (at) => client.request({ verb: 'console', settings: consoleSettings(at) }));
  }
  const { url } = await client.request({ verb: 'console-login' });
  return url;
}

function parent(disks: readonly string[]): string {
  return join(disks[0] ?? '', '..');
}

/** Finds, imports or creates the demo pool, and returns its directories. */
async function preparePool({ folders, output }: CommandContext): Promise<string[]> {
  const found = await findDefinition(folders, DEMO);
  if (found !== undefined) return found.members.filter(({ role }) => role === 'data').map(({ directory }) => directory);
  const data = userFolder('XDG_DATA_HOME', '.local/share');
  const disks = Array.from({ length: DISKS }, (_, index) => join(data, 'ostraka', 'demo', `disk${index + 1}`));
  const formatted = await withSuperblock(disks);
  const isUnused = await areAllMarked(placeOpener(), formatted);
  if (!isUnused) {
    // The directories of an earlier demo are imported. Missing ones are not created again.
    await importPool({ folders, directories: formatted, name: DEMO });
    output.line(`The demo pool was found in ${parent(disks)}.`);
    return disks;
  }
  // `createPool` removes the remains of an interrupted creation. A directory that is missing beside those may have been
  // in use, so it is not created again.
  if (formatted.length === 0) {
    for (const disk of disks) await mkdir(disk, { recursive: true });
  }
  await createPool({ folders, name: DEMO, disks, code: { k: 4, m: 2 }, witnesses: [], zones: [] });
  output.line(`Created pool "${DEMO}" with six directories in ${parent(disks)}.`);
  return disks;
}

/** Returns the directories that have a superblock. */
async function withSuperblock(disks: readonly string[]): Promise<string[]> {
  const found: string[] = [];
  for (const disk of disks) {
    const path = join(disk, SUPERBLOCK_FILE);
    try {
      await lstat(path);
      found.push(disk);
    } catch (error) {
      crashOnBug(error);
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') {
        throw new OperatingError('EIO', `cannot examine ${path}`, { path, cause: error });
      }
    }
  }
  return found;
}
