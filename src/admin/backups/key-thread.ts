/** The thread in which `derive-key.ts` makes or opens one key slot. It ends when it has answered. */
import { parentPort, workerData } from 'node:worker_threads';
import { systemClock, systemRandom } from '../../base/async/clock.js';
import { Secret } from '../../base/crypto/secret.js';
import { asOperatingError, type OperatingError } from '../../base/errors.js';
import type { RepositoryHeader, RepositoryKey } from '../../copies/backup/repository/api.js';
import { newRepositoryKey, unlockRepository } from '../../copies/backup/repository/keys.js';

/** The input of the thread. */
export interface KeyQuestion {
  /** The header of the repository, if that exists already. */
  readonly header: Pick<RepositoryHeader, 'id' | 'slots'> | undefined;
  /** The secret for the key slot. Null for a repository without a key. */
  readonly secret: string | Uint8Array | null;
}

/** The key of a repository. Only a new repository has a header. */
export interface DerivedKey {
  readonly key: RepositoryKey;
  readonly header?: RepositoryHeader;
}

/** The answer of the thread. */
export type KeyReply = DerivedKey | { readonly error: Pick<OperatingError, 'code' | 'message' | 'hint'> };

async function derive({ header, secret: text }: KeyQuestion): Promise<KeyReply> {
  const secret = text === null ? undefined : new Secret(text);
  try {
    if (header !== undefined) return { key: await unlockRepository(header, secret) };
    return await newRepositoryKey({ clock: systemClock, random: systemRandom }, secret ?? 'unencrypted');
  } catch (thrown) {
    const { code, message, hint } = asOperatingError(thrown);
    return { error: { code, message, hint } };
  }
}

parentPort?.postMessage(await derive(workerData as KeyQuestion));
