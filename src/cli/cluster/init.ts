/** `ostraka cluster init`: creates a cluster in etcd and in its stores. The machine that runs it need not become a node. */
import { resolve } from 'node:path';
import type { Command } from 'commander';
import { must } from '../../base/assert.js';
import { systemRandom } from '../../base/async/clock.js';
import { newRecoveryKey } from '../../base/crypto/recovery-key.js';
import { Secret } from '../../base/crypto/secret.js';
import { OperatingError } from '../../base/errors.js';
import { plural } from '../../base/plural.js';
import { formatCode, parseCode } from '../../base/values/code.js';
import { parseDuration } from '../../base/values/duration.js';
import { parseCount } from '../../base/values/number.js';
import { LEASE_SECONDS, PARTITIONS_MAX } from '../../cluster/registry/records.js';
import { checkCode, defaultCode, describeZoneLoss } from '../../config/code.js';
import { parseStoreDisks } from '../../pool/members/store-disks.js';
import type { NewCluster } from '../../node/membership.js';
import { printRecoveryKey } from '../keys/key-settings.js';
import { readNewSecret } from '../keys/read-secret.js';
import type { Context } from '../shared/context.js';
import { progressView } from '../shared/progress.js';
import { shellWord } from '../shared/shell-word.js';
import { addEtcdOptions, etcdSettingsOf, etcdWarnings, formatEtcdOptions, withEtcd, type EtcdArguments } from './etcd-options.js';

interface InitArguments extends EtcdArguments {
  readonly disk: string[];
  readonly zone?: string[];
  readonly code?: string;
  readonly partitions: string;
  readonly lease: string;
  readonly encrypt?: boolean;
  readonly keyFile?: string;
}

const HELP = `
The buckets must exist, and every node needs their credentials in its AWS
credentials file. The number of partitions cannot be changed later. Each has one
leader at a time, so choose one for each node that should share the work.

Example:
  ostraka cluster init big --etcd h1,h2,h3 --partitions 3 \\
    --disk 's3://big/a?endpoint=https://h1:9100' --zone h1 \\
    --disk 's3://big/b?endpoint=https://h2:9100' --zone h2 \\
    --disk 's3://big/c?endpoint=https://h3:9100' --zone h3
`;

export function addClusterInit(cluster: Command, context: Context): void {
  const command = cluster
    .command('init')
    .description('create a cluster in etcd and in its S3 stores')
    .argument('<NAME>', "the cluster's name: letters, digits, dots, dashes and underscores")
    .requiredOption('--disk <STORE...>', 'the stores that hold the data, each as s3://BUCKET/PREFIX?endpoint=URL')
    .option('--zone <LABEL...>', 'the zone of each store, in their order; stores in a zone can fail together')
    .option('--code <K+M>', 'the number of data and parity shards (default: by the number of stores, 2+1 for three)')
    .option('--partitions <COUNT>', 'the number of partitions over which the buckets are spread', '1')
    .option('--lease <DURATION>', 'how long a silent leader keeps its partitions', `${LEASE_SECONDS.usual}s`)
    .option('--encrypt', 'encrypt everything that the cluster stores')
    .option('--key-file <FILE>', 'with --encrypt: the file that holds the key or passphrase; - means standard input');
  addEtcdOptions(command, true)
    .option('--json', 'print JSON')
    .addHelpText('after', HELP)
    .action((name: string, given: InitArguments) => init(context, name, given));
}

function inRange(value: number | undefined, text: string, option: string, min: number, max: number, unit = ''): number {
  if (value !== undefined && Number.isInteger(value) && value >= min && value <= max) return value;
  throw new OperatingError('EINVAL', `"${text}" is not a valid value for ${option}`, {
    hint: `Give a whole number${unit} from ${min} to ${max}.`,
  });
}

function secretsOf(context: Context, { encrypt = false, keyFile }: InitArguments, recoveryKey: string): NewCluster['secrets'] {
  if (!encrypt && keyFile !== undefined)
    throw new OperatingError('EINVAL', 'a key file needs --encrypt', { hint: 'Add --encrypt to create an encrypted cluster.' });
  if (!encrypt) return undefined;
  return async () => [
    await readNewSecret(context, keyFile, '--key-file', { directories: [] }),
    { kind: 'recovery', secret: new Secret(recoveryKey) },
  ];
}

async function init(context: Context, name: string, given: InitArguments): Promise<void> {
  const { output } = context;
  const etcd = must(etcdSettingsOf(given), '--etcd is required');
  const disks = parseStoreDisks(given.disk, given.zone ?? []);
  const zones = disks.map(({ zone }) => zone);
  const code = given.code === undefined ? defaultCode(disks.length) : parseCode(given.code);
  checkCode(code, zones);
  const partitions = inRange(parseCount(given.partitions), given.partitions, '--partitions', 1, PARTITIONS_MAX);
  const leaseMs = parseDuration(given.lease);
  const leaseSeconds = inRange(leaseMs && leaseMs / 1000, given.lease, '--lease', LEASE_SECONDS.min, LEASE_SECONDS.max, ' of seconds');
  const recoveryKey = newRecoveryKey(systemRandom);
  const secrets = secretsOf(context, given, recoveryKey);
  const { createCluster } = await import('../../node/membership.js');
  const view = progressView();
  const progress = (done: number): void =>
    view.show({ label: 'Creating', fraction: done / partitions, secondsLeft: null, details: [`${done} of ${partitions} partitions`] });
  const wanted = { name, partitions, leaseSeconds, code, disks, secrets, progress };
  const found = await withEtcd({ name, etcd }, (kv) => createCluster(kv, wanted)).finally(() => view.end());
  const [warnings, notes] = [[...etcdWarnings(etcd), ...found], [describeZoneLoss(code, zones)]];
  for (const warning of warnings) output.warning(warning);
  output.line(
    `Cluster "${name}" is ready: ${plural(disks.length, 'store')}, code ${formatCode(code)}, ${plural(partitions, 'partition')}.`,
  );
  for (const note of notes) output.paragraph(note);
  const keyFile = given.keyFile === undefined || given.keyFile === '-' ? '' : ` --key-file ${shellWord(resolve(given.keyFile))}`;
  output.line(`On each machine, run: ostraka cluster join ${name} ${formatEtcdOptions(etcd)}${keyFile}`);
  if (secrets !== undefined) printRecoveryKey(output, recoveryKey);
  const stores = disks.map(({ address, zone }) => ({ address, zone: zone ?? null }));
  output.result({ name, code: formatCode(code), partitions, stores, warnings, notes, ...(secrets && { recovery_key: recoveryKey }) });
}
