/** Fixes that test/long/operator/mutations.test.ts takes out again, each with a history that notices it. */
import { cp, mkdir, readFile, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { packageRoot } from '../../src/base/package-root.js';
import { run } from '../support/run.js';
import { HANG_MS } from './claims.js';

export interface Mutation {
  /** The fault that returns. */
  readonly name: string;
  readonly file: string;
  /** This text occurs once in the file. */
  readonly fixed: string;
  readonly broken: string;
  /** The history draws from all actions, and fails at the first step of this one. */
  readonly seed: number;
  readonly action: string;
  readonly finding: RegExp;
}

export const mutations: readonly Mutation[] = [
  {
    name: 'a second "s3 enable" turns HTTPS off',
    file: 'src/cli/commands/s3/change-server.ts',
    fixed: 'const lasting = { host, port, tls,',
    broken: 'const lasting = { host, port,',
    seed: 156,
    action: 's3 enable',
    finding: /s3\/tls\/cert has changed/,
  },
  {
    name: '"backup add" copies only the last --path',
    file: 'src/cli/commands/backups/add.ts',
    fixed: 'named, given.path)',
    broken: 'named, given.path?.slice(-1))',
    seed: 670,
    action: 'backup add',
    finding: /the files that .* lacks/,
  },
  {
    name: 'a restart revives the revoked root key',
    file: 'src/admin/accounts/root.ts',
    fixed: 'const revocation = ',
    broken: 'await accounts.edit((edit) => edit.changeKey(name, { disabled: false })); const revocation = ',
    seed: 364,
    action: 'revoke the root key of a server',
    finding: /the revoked key works after a restart/,
  },
  {
    name: 'a new retention period ends compliance mode',
    file: 'src/cli/commands/s3/bucket.ts',
    fixed: 'const isCompliance = keepsMode &&',
    broken: 'const isCompliance = false &&',
    seed: 114,
    action: 'bucket set --retention',
    finding: /mode has changed from 'compliance'/,
  },
  {
    name: 'a backup run does not verify its copy',
    file: 'src/copies/backup/run/backup-run.ts',
    fixed: 'run.repairedObjects += await new Verification(backupContext, destination, record).afterRun(',
    broken: 'void (',
    seed: 30,
    action: 'backup run after damage',
    finding: /files arrived whole/,
  },
  {
    name: 'a file from a private folder is restored for all to read',
    file: 'src/copies/backup/restore/restore-planner.ts',
    fixed: 'isExposed: isMoved || ancestors.length > 0',
    broken: 'isExposed: isMoved',
    seed: 628,
    action: 'backup restore',
    finding: /another user of the mount can read/,
  },
];

/** Bundles a copy of the sources without the fix, in an empty folder. Returns the path of its `ostraka` command. */
export async function buildMutant(folder: string, { file, fixed, broken }: Mutation): Promise<string> {
  await mkdir(join(folder, 'dist'));
  for (const name of ['src', 'package.json', 'tsconfig.json', 'dist/bundler.js']) {
    await cp(join(packageRoot, name), join(folder, name), { recursive: true });
  }
  for (const name of ['node_modules', 'native', 'dist/web']) await symlink(join(packageRoot, name), join(folder, name));
  const source = await readFile(join(folder, file), 'utf8');
  await writeFile(join(folder, file), source.replace(fixed, broken));
  await run(process.execPath, [join(folder, 'dist/bundler.js')], { limitMs: HANG_MS });
  return join(folder, 'dist/bundle/ostraka.js');
}
