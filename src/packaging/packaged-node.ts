/** Identifies the Node that goes into the package, and tells whether it still gets security updates. */
import { refuse } from '../base/errors.js';
import { runTool } from './tree.js';

export interface PackagedNode {
  readonly path: string;
  readonly version: string;
  readonly lts: boolean;
}

/** The last day of support for each major version, from https://github.com/nodejs/Release/blob/main/schedule.json. */
const END_OF_LIFE: Readonly<Record<number, string>> = {
  20: '2026-04-30',
  22: '2027-04-30',
  24: '2028-04-30',
  26: '2029-04-30',
  27: '2030-04-30',
};

/** @throws OperatingError if the file is not a Node that can run Ostraka */
export async function identifyNode(file: string): Promise<PackagedNode> {
  const script = '[process.execPath, process.versions.node, process.release.lts].join("\\n")';
  const [path = '', version = '', codename] = (await runTool('env', [file, '-p', script])).split('\n');
  const [major = 0, minor = 0] = version.split('.').map(Number);
  if (!(major > 20 || (major === 20 && minor >= 15))) refuse('EINVAL', `${file} is not Node 20.15 or later`);
  return { path, version, lts: codename !== undefined };
}

/** Returns a warning unless the Node is an LTS release that is supported on that day. */
export function supportWarning({ version, lts }: PackagedNode, today: Date): string | undefined {
  const end = END_OF_LIFE[parseInt(version)];
  if (lts && end !== undefined && today.toISOString().slice(0, 10) <= end) return undefined;
  let state: string;
  if (!lts) state = 'is not an LTS release';
  else if (end === undefined) state = 'has no known end of life';
  else state = `reached its end of life on ${end}`;
  return `the package contains Node ${version}, which ${state}. Choose a supported LTS release with "npm run package -- --node FILE".`;
}
