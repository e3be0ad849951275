/**
 * The typed bindings of native/io's compression and encryption. storage/codec/README.md has the format.
 *
 * Each function runs at once, or on a native thread if `threaded` is set, and yields a negative errno if it fails. Its
 * buffers must not change while it runs. The common arguments describe consecutive chunks of one blob:
 * - `shape`: the size of a chunk, the size of the content of all these chunks, the blob's id, and the number of the
 *   first chunk.
 * - `table`: two bytes for each chunk with its compressed size, or 0 if it is not compressed. It may be empty if none
 *   is compressed.
 * - `key`: 32 bytes, or empty for no encryption.
 * - `work`: room for the content and a tag for each chunk.
 */

export interface NativeChunks {
  /**
   * Fills `table`, and compresses the chunks that shrink into `work`. Each begins where it would if all were encrypted
   * and none compressed.
   */
  compressChunks(
    threaded: boolean,
    shape: Float64Array,
    table: Uint8Array,
    level: number,
    content: Uint8Array,
    work: Uint8Array,
  ): number | Promise<number>;
  /**
   * Puts the stored form of all chunks at the start of `work`, which holds the compressed ones as `compressChunks` left
   * them.
   */
  packChunks(
    threaded: boolean,
    shape: Float64Array,
    table: Uint8Array,
    key: Uint8Array,
    content: Uint8Array,
    work: Uint8Array,
  ): number | Promise<number>;
  /**
   * Decodes `stored`, and fills `out` with the content from offset `skip`. Yields the number of chunks before the first
   * one that is not authentic or does not decompress. Only their part of `out` is valid.
   */
  decodeChunks(
    threaded: boolean,
    shape: Float64Array,
    table: Uint8Array,
    key: Uint8Array,
    stored: Uint8Array,
    out: Uint8Array,
    skip: number,
  ): number | Promise<number>;
}

/**
 * AES-256-GCM for crypto/message-cipher.ts. The ciphertext and the tag are the last bytes of `sealed`. Both return 0 or
 * a negative errno.
 */
export interface NativeMessages {
  sealMessage(key: Uint8Array, counter: number, context: Uint8Array, plaintext: Uint8Array, sealed: Uint8Array): number;
  /** Fills `plaintext`, which must not be used after a failure. -EBADMSG means that the message is not authentic. */
  unsealMessage(
    key: Uint8Array,
    counter: number,
    context: Uint8Array,
    plaintext: Uint8Array,
    sealed: Uint8Array,
  ): number;
}
