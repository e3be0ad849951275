/** `ostraka demo`, which `npm start` runs: mounts a pool of six directories in the user's data directory and serves S3, until Ctrl-C. */
import { lstat, mkdir } from 'node:fs/promises';
import { homedir } from 'node:os';
import { isAbsolute, join, resolve } from 'node:path';
import type { Command } from 'commander';
import { crashOnBug, OperatingError, asOperatingError, ignoreFailure } from '../../base/errors.js';
import { shellWord } from '../../base/printable.js';
import { ControlClient } from '../../admin/socket/control-client.js';
import { poolPaths } from '../../config/folders.js';
import { createPool } from '../../pool/offline/create-pool.js';
import { importPool } from '../../admin/offline/import-pool.js';
import { findDefinition } from '../../config/pool-definition.js';
import { parseListen } from '../../config/s3-settings.js';
import type { Context } from '../shared/context.js';
import { forgetConsolePort, startDemoConsole } from './demo-console.js';
import { forgetDemoPort, startDemoS3 } from './demo-s3.js';
import { mountPool, waitInForeground } from './mount.js';

const POOL = 'demo';
const DISKS = 6;

export function addDemo(program: Command, context: Context): void {
  program
    .command('demo', { hidden: true })
    .description('mount a demo pool of six directories until Ctrl-C; the first run creates it')
    .argument('[MOUNTPOINT]', 'the mount point (default: ~/ostraka)')
    .option('--port <PORT>', 'the port for S3; another is used if it is taken', '9000')
    .option('--console-port <PORT>', 'the same for the console', '9001')
    .option('--json', 'print JSON')
    .addHelpText('after', '\nExample:\n  ostraka demo /tmp/ostraka\n')
    .action(async (given: string | undefined, options: { port: string; consolePort: string }) => {
      const { folders, output } = context;
      const { port } = parseListen(options.port);
      const consolePort = parseListen(options.consolePort).port;
      const disks = await preparePool(context);
      await forgetDemoPort(folders, POOL, port);
      await forgetConsolePort(folders, POOL, consolePort);
      const mountpoint = given === undefined ? join(homedir(), 'ostraka') : resolve(given);
      await mkdir(mountpoint, { recursive: true }).catch((error: NodeJS.ErrnoException) => {
        // This is the mount of a killed daemon, which mounting cleans up. Mounting also reports anything else that is in the way.
        if (error.code !== 'ENOTCONN' && error.code !== 'EEXIST') throw error;
      });
      const launched = await mountPool(context, POOL, mountpoint, [], 'foreground with log file');
      // The handlers for Ctrl-C are needed from now on.
      const ended = waitInForeground(launched);
      ended.catch(ignoreFailure);
      const s3 = await prepare(context, 'S3', (client) => startDemoS3(client, port));
      const link = await prepare(context, 'the console', (client) => startDemoConsole(client, consolePort));
      const ostraka = `${process.env.npm_lifecycle_event === 'start' ? 'npx ' : ''}ostraka`;
      const { bold, cyan } = output.colours;
      const [drive, disk, away] = [mountpoint, disks[1] ?? '', `${disks[1] ?? ''}.gone`].map(shellWord) as [string, string, string];
      const command = (text: string): string => `    ${cyan(text)}`;
      output.line();
      output.paragraph(bold(`Pool "${POOL}" is mounted at ${mountpoint}, with code 4+2 over six directories in ${parent(disks)}.`));
      output.paragraph(
        'This demo does not protect your data: its six directories share one disk. In a real pool, put each on its own disk.',
      );
      output.line();
      if (link !== undefined) {
        output.line(`Open the console with this link. It works once; "${ostraka} console login ${POOL}" prints another.`);
        output.line(command(link));
        output.line();
      }
      output.line('Try this in another terminal:');
      output.line(command(`cp -a /usr/include ${drive}/`));
      output.line(command(`${ostraka} status ${POOL}`));
      output.line(`  Then take a disk away (any two may fail), and read everything back:`);
      output.line(command(`mv ${disk} ${away}`));
      output.line(command(`diff -r /usr/include ${drive}/include && echo identical`));
      output.line(command(`mv ${away} ${disk}`));
      if (typeof s3?.server.endpoint === 'string') {
        const { server, key, bucket } = s3;
        output.line(`  Or store a file through S3, and find it in the mount:`);
        output.line(
          command(`export AWS_ACCESS_KEY_ID=${key.access_key} AWS_SECRET_ACCESS_KEY=${key.secret_key} AWS_REGION=${server.region}`),
        );
        output.line(command(`aws s3 cp /etc/os-release s3://${bucket.bucket}/ --endpoint-url ${s3.server.endpoint}`));
        output.line(command(`cat ${shellWord(join(mountpoint, bucket.path ?? '', 'os-release'))}`));
      }
      output.line();
      output.line(`The daemon logs to ${launched.logPath ?? ''}`);
      output.line('Ctrl-C unmounts the pool. Your files will still be there at the next start.');
      await ended;
      output.line(`Unmounted. The data is in ${parent(disks)}.`);
    });
}

/** The mount is still of use if this fails, as it does on a read-only pool. */
async function prepare<T>(
  { folders, output }: Context,
  what: string,
  start: (client: ControlClient) => Promise<T>,
): Promise<T | undefined> {
  const client = await ControlClient.connect(poolPaths(folders, POOL).socket);
  try {
    return client && (await start(client));
  } catch (error) {
    output.warning(`${what} could not be set up: ${asOperatingError(error).message}`);
    return undefined;
  } finally {
    client?.close();
  }
}

function parent(disks: readonly string[]): string {
  return join(disks[0] ?? '', '..');
}

/** Finds, imports or creates the demo pool, and returns its directories. */
async function preparePool({ folders, output }: Context): Promise<string[]> {
  const found = await findDefinition(folders, POOL);
  if (found !== undefined) return found.members.filter(({ role }) => role === 'data').map(({ directory }) => directory);
  const { XDG_DATA_HOME: xdg } = process.env;
  const data = xdg !== undefined && isAbsolute(xdg) ? xdg : join(homedir(), '.local', 'share');
  const disks = Array.from({ length: DISKS }, (_, index) => join(data, 'ostraka', 'demo', `disk${index + 1}`));
  const there = await existing(disks);
  const superblocks = await existing(disks.map((disk) => join(disk, 'ostraka.superblock')));
  if (superblocks.length > 0) {
    // The directories of an earlier demo are imported. Missing ones are not created again.
    await importPool({ folders, directories: superblocks.map((path) => join(path, '..')), name: POOL });
    output.line(`The demo pool was found in ${parent(disks)}.`);
    return disks;
  }
  for (const disk of disks) if (!there.includes(disk)) await mkdir(disk, { recursive: true });
  await createPool({ folders, name: POOL, disks, code: { k: 4, m: 2 }, witnesses: [], zones: [] });
  output.line(`Created pool "${POOL}" with six directories in ${parent(disks)}.`);
  return disks;
}

async function existing(paths: readonly string[]): Promise<string[]> {
  const found: string[] = [];
  for (const path of paths)
    try {
      await lstat(path);
      found.push(path);
    } catch (error) {
      crashOnBug(error);
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT')
        throw new OperatingError('EIO', `cannot examine ${path}`, { path, cause: error });
    }
  return found;
}
