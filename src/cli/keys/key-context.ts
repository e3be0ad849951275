/** The part of a command's context that concerns the keys of encrypted pools. */
import type { KeySlot } from '../../base/crypto/key-slot-format.js';
import type { PoolKeys } from '../../base/crypto/pool-keys.js';
import type { Folders } from '../../pool/config/folders.js';

export interface KeyContext {
  readonly folders: Folders;
  readonly output: {
    readonly interactive: boolean;
    warning(text: string): void;
    askSecret(question: string): Promise<string | undefined>;
  };
  /** The value of `--key-file`. */
  keyFile?: string | undefined;
  /** The pool that this command has unlocked, so that it asks only once. A key that systemd kept has no slot. */
  unlocked?: { readonly poolId: string; readonly keys: PoolKeys; readonly slot?: KeySlot };
}

/** Names the systemd credential that holds a pool's key (systemd.exec(5), LoadCredential=). */
export const credentialName = (pool: string): string => `ostraka-${pool}`;
