/** How code that keeps a secret in the index protects it. `pool/secrets/` has the implementation. */

/** A sealed secret begins with this. No secret in the clear does. */
export const SEALED_MARK = '\0';

export type SecretSealer = (secret: string) => string;

export interface StoredSecrets {
  /**
   * Returns the text to store instead of a secret. The result differs at every call. The first call may write to the
   * disks and the index, so the caller must not be in a transaction.
   * @throws OperatingError EROFS; EBUSY while a node of the cluster runs an earlier release
   */
  seal(secret: string): Promise<string>;
  /**
   * Returns a function that seals inside a transaction, for the secrets that earlier releases stored too. While a node
   * of the cluster runs such a release, the function leaves them in the clear, and the pool seals them later.
   * @throws OperatingError EROFS
   */
  sealer(): Promise<SecretSealer>;
  /**
   * Returns the secret for a result of `seal`. Any other text is a secret that was stored in the clear, and is returned
   * as it is.
   * @throws OperatingError ENOKEY if the pool cannot find the key. The caller must go on without the secret.
   */
  open(stored: string): string;
}

/** An encrypted pool needs no more, because its whole index is encrypted. */
export const UNSEALED: StoredSecrets = {
  seal: (secret) => Promise.resolve(secret),
  sealer: () => Promise.resolve((secret) => secret),
  open: (stored) => stored,
};
