/** Finds and verifies the keys that unlock a pool at boot. The next boot would otherwise be the first to try them. */
import { execFile } from 'node:child_process';
import { readdir, realpath } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import type { KeySlot } from '../../../base/crypto/key-slot-format.js';
import { openSlot } from '../../../base/crypto/key-slots.js';
import { Secret } from '../../../base/crypto/secret.js';
import { asOperatingError, OperatingError, orElse, refuse } from '../../../base/errors.js';
import { nativeIo } from '../../../base/native/native-io.js';
import { exists } from '../../../base/owned-files.js';
import { isInMemory, mountTable } from '../../../frontend/fuse/mount-table.js';
import { readFstabLines } from '../../../pool/config/fstab.js';
import { isKnownMountOption, parseMountOptions, splitMountOptions } from '../../../pool/config/mount-options.js';
import type { PoolDefinition } from '../../../pool/config/pool-definition.js';
import { unitNames, unitFolder } from '../../../pool/config/units.js';
import { credentialName } from '../../keys/key-context.js';
import { checkKeyFilePlace, pathToRemember, listPoolPlaces, readSecretFile } from '../../keys/read-secret.js';
import { unlockPool } from '../../keys/unlock-pool.js';
import { readEncryptedDisks, collectSlotLists, openKeySlots } from '../../keys/unlock.js';
import type { CommandContext } from '../../shared/context.js';
import { parseUnitKey } from './installed-units.js';
import { scope } from './service-control.js';
import { hostUnitName, type UnitKey } from './service-units.js';
import { readText } from './system.js';
import { ignoreAsUnknown } from '../../../base/expected-errors.js';

export function decryptCredential(pool: string, path: string): Promise<Secret> {
  nativeIo().forbidCoreDumps();
  const flags = [...scope(), `--name=${credentialName(pool)}`];
  return new Promise((done, reject) => {
    execFile('systemd-creds', ['decrypt', ...flags, path, '-'], { encoding: 'buffer' }, (error, stdout, stderr) => {
      if (error === null) return done(new Secret(stdout));
      const cause = stderr.toString().trim() || error.message;
      const hint = `Create it on this machine: systemd-creds encrypt ${flags.join(' ')} KEYFILE FILE`;
      reject(new OperatingError('EACCES', `systemd cannot decrypt the credential: ${cause}`, { path, hint }));
    });
  });
}

/** Returns the absolute path. @throws OperatingError unless a unit can load the credential from there */
export async function credentialPath(credential: string): Promise<string> {
  const path = resolve(credential);
  // systemd neither unquotes nor unescapes this setting.
  if (/[\p{Cc}\\]|\s$/u.test(path)) {
    throw new OperatingError('EINVAL', 'a unit cannot name a credential with this path', { path });
  }
  if (!(await exists(path))) throw new OperatingError('ENOENT', 'the credential does not exist', { path });
  return path;
}

function secretOf(pool: string, { file = '', credential }: UnitKey): Promise<Secret> {
  return credential === undefined ? readSecretFile(file) : decryptCredential(pool, credential);
}

/** @throws OperatingError if the key does not unlock the pool */
async function verify({ folders }: CommandContext, definition: PoolDefinition, key: UnitKey): Promise<undefined> {
  const secret = await secretOf(definition.name, key);
  const disks = await readEncryptedDisks(folders, definition);
  await openKeySlots(definition, collectSlotLists(disks), secret);
}

/** Returns whether a reboot or the system's clean-up deletes the file. Another program may put it back in time. */
export async function warnIfTemporary({ output }: CommandContext, file: string): Promise<boolean> {
  const path = await realpath(file).catch(orElse(file));
  const isTemporary = isInMemory(await mountTable(), path) || /^(\/var)?\/tmp\//.test(path);
  if (isTemporary) output.warning(`the key ${path} is in a temporary place, and may be gone at the next boot.`);
  return isTemporary;
}

/**
 * Decides how the units get the key of an encrypted pool, and verifies it. Returns undefined for a pool
 * without encryption.
 * @param credential the file of an encrypted systemd credential
 */
export async function chooseUnitKey(
  context: CommandContext,
  definition: PoolDefinition,
  credential?: string,
): Promise<UnitKey | undefined> {
  const { name, encryption } = definition;
  if (encryption === undefined) {
    if (context.keyFile === undefined && credential === undefined) return undefined;
    refuse('EINVAL', `a key was given, but pool "${name}" is not encrypted`);
  }
  if (credential !== undefined) {
    if (context.keyFile !== undefined) refuse('EINVAL', 'give either a key file or a credential, not both');
    const path = await credentialPath(credential);
    await verify(context, definition, { credential: path });
    const { mountpoints } = await listPoolPlaces(context.folders, definition);
    await checkKeyFilePlace(context, path, { mountpoints, directories: [] });
    return { credential: path, isDoubtful: await warnIfTemporary(context, path) };
  }
  if (context.keyFile !== undefined) {
    const file = await pathToRemember(context.keyFile);
    await unlockPool(context, definition);
    await checkKeyFilePlace(context, file, await listPoolPlaces(context.folders, definition));
    return { file, isDoubtful: await warnIfTemporary(context, file) };
  }
  if (encryption.keyFile !== undefined) {
    const failure = await verify(context, definition, { file: encryption.keyFile }).catch(asOperatingError);
    if (failure !== undefined) {
      context.output.warning(
        `pool "${name}" may not start at boot with the remembered key file ${encryption.keyFile}: ${failure.message}.`,
      );
    }
    return { isDoubtful: failure !== undefined || (await warnIfTemporary(context, encryption.keyFile)) };
  }
  context.output.warning(
    `pool "${name}" is encrypted, and cannot start at boot without a key. ` +
      `Give --key-file FILE, or load the credential "${credentialName(name)}" in a drop-in.`,
  );
  return { dropIn: true, isDoubtful: true };
}

interface BootKey extends UnitKey {
  readonly title: string;
  readonly remedy: string;
}

async function bootKeys({ name, encryption }: PoolDefinition): Promise<BootKey[]> {
  const keys: BootKey[] = [];
  if (encryption?.keyFile !== undefined) {
    const remedy = `Run: ostraka encryption remember-key-file ${name} --key-file FILE`;
    keys.push({ file: encryption.keyFile, title: 'the remembered key file', remedy });
  }

  const unit = join(unitFolder(undefined), unitNames(name).service);
  const dropIns = await readdir(`${unit}.d`).catch(orElse<string[]>([]));
  for (const path of [unit, ...dropIns.map((file) => join(`${unit}.d`, file))]) {
    const step = path === unit ? 'run "ostraka systemd install" with a valid key' : `name a valid key in ${path}`;
    const key = parseUnitKey(await readText(path), name);
    keys.push({ ...key, title: "the service's key", remedy: `Before the next boot, ${step}.` });
  }

  const hostUnit = await readText(join(unitFolder(undefined), hostUnitName(name)));
  keys.push({
    ...parseUnitKey(hostUnit, name),
    title: "the host's credential",
    remedy: `On every host, run: ostraka cluster start ${name} --credential FILE`,
  });
  const lines = await readFstabLines(name);
  for (const { options } of lines) {
    const known = splitMountOptions([options.join(',')]).filter(isKnownMountOption);
    const { keyFile: file } = parseMountOptions(known);
    const remedy = 'Before the next boot, name a valid key in /etc/fstab.';
    if (file !== undefined) keys.push({ file, title: 'the key file', remedy });
  }
  return keys;
}

/** Warns of each key that is used at boot and belonged to the removed slot. */
export async function warnOfBootKeys(
  { output }: CommandContext,
  definition: PoolDefinition,
  removed: KeySlot,
): Promise<void> {
  if (definition.cluster !== undefined) {
    output.warning(
      'every other node that unlocks itself with the removed key needs a valid one before its next start.',
    );
  }
  for (const key of await bootKeys(definition)) {
    const path = key.file ?? key.credential;
    if (path === undefined) continue;
    const secret = await secretOf(definition.name, key).catch(ignoreAsUnknown);
    if (secret === undefined) {
      output.warning(`${key.title} ${path} cannot be read. If it was the removed key: ${key.remedy}`);
    } else if ((await openSlot(removed, definition.poolId, secret)) !== undefined) {
      output.warning(`${key.title} ${path} no longer unlocks the pool. ${key.remedy}`);
    }
  }
}
