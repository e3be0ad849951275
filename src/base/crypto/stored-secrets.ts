/** How code that keeps a secret in the index protects it. `pool/secrets/` has the implementation. */

/** The first character of a sealed secret. No secret in the clear begins with it. */
export const SEALED_MARK = '\0';

/** Returns the text to store instead of a secret. It is synchronous, so a transaction can call it. */
export type SecretSealer = (secret: string) => string;

/** Encrypts (seals) secrets before they are stored in the index, and decrypts them again. */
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

/** Stores secrets as they are. An encrypted pool needs no more, because its whole index is encrypted. */
export const UNSEALED: StoredSecrets = {
  seal: (secret) => Promise.resolve(secret),
  sealer: () => Promise.resolve((secret) => secret),
  open: (stored) => stored,
};
