/** Identifies the Node that goes into the package, and tells whether it still gets security updates. */
import { existsSync } from 'node:fs';
import { open, readFile, realpath } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { orElse, refuse } from '../base/errors.js';
import { isSupportedNode, NODE_MAJOR_MIN } from '../base/node-version.js';
import { runTool } from './tree.js';

export interface PackagedNode {
  readonly path: string;
  readonly version: string;
  readonly lts: boolean;
  /** True if it is for arm64, and this machine is not. */
  readonly isForeign: boolean;
}

/** The last day of support for each major version, from https://github.com/nodejs/Release/blob/main/schedule.json. */
const END_OF_LIFE: Readonly<Record<number, string>> = {
  26: '2029-04-30',
  27: '2030-04-30',
};

/** The offset of `e_machine` in an ELF header, and its value for arm64. */
const MACHINE_OFFSET = 18;
const EM_AARCH64 = 183;

/** Returns the folder that contains a Node's bin/ and include/. */
export const nodePrefix = (path: string): string => dirname(dirname(path));

/** Returns the file with a Node's licence. Some installers leave it out. */
export function findNodeLicence({ path }: Pick<PackagedNode, 'path'>): string | undefined {
  const names = ['LICENSE', 'share/doc/nodejs/LICENSE', 'share/doc/nodejs/copyright'];
  return names.map((name) => join(nodePrefix(path), name)).find((file) => existsSync(file));
}

async function isForArm64(file: string): Promise<boolean> {
  await using handle = await open(file);
  const { buffer } = await handle.read(new DataView(new ArrayBuffer(2)), 0, 2, MACHINE_OFFSET);
  return buffer.getUint16(0, true) === EM_AARCH64;
}

async function askNode(file: string): Promise<PackagedNode> {
  const script = '[process.execPath, process.versions.node, process.release.lts].join("\\n")';
  const [path = '', version = '', codename] = (await runTool('env', [file, '-p', script])).split('\n');
  return { path, version, lts: codename !== undefined, isForeign: false };
}

async function readHeaders(file: string): Promise<PackagedNode> {
  const path = await realpath(file);
  const header = join(nodePrefix(path), 'include/node/node_version.h');
  const text = await readFile(header, 'utf8').catch(orElse(''));
  if (text === '') refuse('ENOENT', `a Node for arm64 needs its headers, and ${header} cannot be read`);
  const macro = (name: string): string | undefined => new RegExp(`#define NODE_${name} (\\d+)`).exec(text)?.[1];
  const version = ['MAJOR_VERSION', 'MINOR_VERSION', 'PATCH_VERSION'].map(macro).join('.');
  return { path, version, lts: macro('VERSION_IS_LTS') === '1', isForeign: true };
}

/**
 * Returns the version and other properties of a Node executable.
 * @throws OperatingError if the file is not a Node that can run Ostraka
 */
export async function identifyNode(file: string): Promise<PackagedNode> {
  // If the file cannot be read, the attempt to run it reports the cause.
  const isForeign = process.arch !== 'arm64' && (await isForArm64(file).catch(orElse(false)));
  const node = isForeign ? await readHeaders(file) : await askNode(file);
  if (!isSupportedNode(node.version)) refuse('EINVAL', `${file} is not Node ${NODE_MAJOR_MIN} or later`);
  return node;
}

/** Returns a warning unless the Node is an LTS release that is supported on that day. */
export function supportWarning(
  { version, lts }: Pick<PackagedNode, 'version' | 'lts'>,
  today: Date,
): string | undefined {
  const end = END_OF_LIFE[parseInt(version)];
  if (lts && end !== undefined && today.toISOString().slice(0, 10) <= end) return undefined;
  let state: string;
  if (!lts) state = 'is not an LTS release';
  else if (end === undefined) state = 'has no known end of life';
  else state = `reached its end of life on ${end}`;
  return `the package contains Node ${version}, which ${state}. Choose a supported LTS release with "npm run package -- --node FILE".`;
}
