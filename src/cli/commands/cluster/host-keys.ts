/** How the commands of a host unlock an encrypted cluster, and arrange that for the next boot. */
import { stat } from 'node:fs/promises';
import { listPoolMounts } from '../../../admin/client/pool-mounts.js';
import type { PoolKeys } from '../../../base/crypto/pool-keys.js';
import { isErrno, refuse } from '../../../base/errors.js';
import type { HostConnection } from '../../../cluster/hosts/machine/connection.js';
import { type Host, readHost, writeHost } from '../../../cluster/hosts/machine/host.js';
import type { StoredKey } from '../../../cluster/hosts/machine/keys.js';
import type { ClusterEncryption, ClusterSlots } from '../../../cluster/node/partition/create-partition.js';
import { findDefinition } from '../../../pool/config/pool-definition.js';
import { unlockSlots } from '../../keys/find-key.js';
import { checkKeyFilePlace, pathToRemember } from '../../keys/read-secret.js';
import { openKeySlots } from '../../keys/unlock.js';
import type { CommandContext } from '../../shared/context.js';
import type { Given } from '../../shared/parameters.js';
import { credentialPath, decryptCredential, warnIfTemporary } from '../mounting/boot-keys.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

export const BOOT_KEY_OPTIONS = {
  '--remember-key-file': 'store the path of --key-file, so that this machine unlocks the cluster at boot',
  '--credential <FILE>': {
    about: 'unlock this host at boot with this encrypted systemd credential',
    conflicts: ['keyFile', 'rememberKeyFile'],
  },
} as const;

/** Where a host finds its key at boot: in a file, or in a systemd credential. */
export type BootKey = Pick<Host, 'keyFile' | 'credential'>;

/** @param cluster its name, if this machine may have mounted it */
export async function chooseBootKey(
  context: CommandContext,
  { rememberKeyFile, credential }: Given<typeof BOOT_KEY_OPTIONS>,
  directories: readonly string[],
  cluster?: string,
): Promise<BootKey> {
  const definition = cluster === undefined ? undefined : await findDefinition(context.folders, cluster);
  const mounts = definition === undefined ? [] : await listPoolMounts(context.folders, definition);
  const mountpoints = mounts.map(({ mountpoint }) => mountpoint);
  const keyFile = rememberKeyFile ? await pathToRemember(context.keyFile) : undefined;
  if (keyFile !== undefined) {
    await checkKeyFilePlace(context, keyFile, { directories, mountpoints });
    await warnIfTemporary(context, keyFile);
  }
  const path = credential === undefined ? undefined : await credentialPath(credential);
  if (path !== undefined) await checkKeyFilePlace(context, path, { directories: [], mountpoints });
  return { keyFile, credential: path };
}

/** The node's definition takes the path over from the host's settings. */
async function rememberedKeyFile({ folders, cluster, keyFile }: Host): Promise<string | undefined> {
  const definition = await findDefinition(folders, cluster);
  return definition === undefined ? keyFile : definition.encryption?.keyFile;
}

/** @throws OperatingError EACCES if there is no key, or it is wrong */
async function unlockHost(context: CommandContext, host: Host, { poolId, keySlots }: ClusterSlots): Promise<PoolKeys> {
  const pool = { name: host.cluster, poolId, encryption: { keyFile: await rememberedKeyFile(host) } };
  if (host.credential === undefined || context.keyFile !== undefined) {
    const { keys } = await unlockSlots(context, pool, [keySlots]);
    return keys;
  }
  const { keys } = await openKeySlots(pool, [keySlots], await decryptCredential(host.cluster, host.credential));
  return keys;
}

async function versionOf(path: string | undefined): Promise<string> {
  const found = path === undefined ? undefined : await stat(path).catch(ignoreAsUnknown);
  return JSON.stringify([path, found?.ctimeMs]);
}

/** Returns how the supervisor uses the key that its host keeps for the boot. */
export async function findStoredHostKey(context: CommandContext, host: Host): Promise<StoredKey> {
  // systemd has decrypted the credential for this process.
  const open = (slots: ClusterSlots, keyFile?: string): Promise<PoolKeys> =>
    unlockHost({ ...context, keyFile }, { ...host, credential: undefined }, slots);
  const loaded = await versionOf(host.credential);
  const hasLoaded = host.credential !== undefined && process.env.CREDENTIALS_DIRECTORY !== undefined;
  let last: { readonly subject: string; readonly outcome: Promise<unknown> } | undefined;

  const verify = async (slots: ClusterSlots): Promise<void> => {
    const present = await readHost(host.folders, host.cluster);
    const keyFile = present.credential === undefined ? await rememberedKeyFile(present) : undefined;
    const version = await versionOf(present.credential ?? keyFile);
    // This process cannot decrypt a newer credential.
    const isReadable = keyFile !== undefined || (hasLoaded && version === loaded);
    if (!isReadable) return;
    // Trying a passphrase is costly.
    const subject = JSON.stringify([slots.keySlots, version]);
    if (last?.subject !== subject) last = { subject, outcome: open(slots, keyFile).then(() => undefined) };
    await last.outcome.catch((thrown: unknown) => {
      // Only a wrong key stays wrong.
      if (!isErrno(thrown, 'EACCES')) last = undefined;
      throw thrown;
    });
  };
  return { unlock: open, verify };
}

/**
 * Unlocks a cluster with the operator's key. Returns undefined unless etcd has key slots.
 * @throws OperatingError EINVAL for a key that nothing needs
 */
export async function unlockCluster(
  context: CommandContext,
  connection: HostConnection,
  host: Host,
): Promise<ClusterEncryption | undefined> {
  const { findSlots } = await import('../../../cluster/hosts/machine/keys.js');
  const slots = await connection.patiently(() => findSlots(connection));
  if (slots !== undefined) return { slots, clusterKeys: await unlockHost(context, host, slots) };
  const { list } = await connection.patiently(() => connection.hosts());
  if (list.encrypted !== true && (context.keyFile ?? host.credential) !== undefined) {
    const { awaitsRecovery } = await import('../../../cluster/hosts/returning.js');
    const isEarly = await connection.patiently(() => awaitsRecovery(connection, list));
    const hint = isEarly ? 'Before the recovery, only "ostraka recover" takes the key.' : undefined;
    const state = hint === undefined ? 'is not encrypted' : 'has no keys in etcd';
    refuse('EINVAL', `a key was given, but cluster "${host.cluster}" ${state}`, hint);
  }
  return undefined;
}

/** Stores a key for the boot that has unlocked the cluster, in place of the earlier one. */
export async function storeBootKey(host: Host, key: BootKey): Promise<Host> {
  if ((key.keyFile ?? key.credential) === undefined) return host;
  const { rememberKeyFile } = await import('../../../cluster/hosts/machine/keys.js');
  const changed = { ...host, ...key };
  await writeHost(changed);
  if (key.keyFile !== undefined) await rememberKeyFile(changed, key.keyFile);
  return changed;
}

/** Gives the keys to the running supervisor, and returns warnings. */
export async function passKeys(
  host: Host,
  encryption: ClusterEncryption | undefined,
  isService: boolean,
): Promise<string[]> {
  if (encryption === undefined) return [];
  const { sendKeys } = await import('../../../cluster/hosts/machine/keys.js');
  await sendKeys(host, encryption.clusterKeys);
  const unlocksItself = (await rememberedKeyFile(host)) !== undefined || (isService && host.credential !== undefined);
  if (unlocksItself) return [];
  return [
    `after a boot, this host serves no S3 until "ostraka cluster start ${host.cluster}" unlocks it. Give that command --remember-key-file or --credential to avoid this.`,
  ];
}
