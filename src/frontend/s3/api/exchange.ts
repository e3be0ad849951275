/**
 * What an operation receives and returns. The server has authenticated the request and decoded its target before an
 * operation runs.
 */
import type { RequestPeer, SignerIdentity, RequestNotes, Signature } from './caller.js';
import type { DirectOffer } from './direct.js';
import type { Replaced } from './store.js';

export const CHECKSUM_ALGORITHMS = ['CRC32', 'CRC32C', 'CRC64NVME', 'SHA1', 'SHA256'] as const;
export type ChecksumAlgorithm = (typeof CHECKSUM_ALGORITHMS)[number];

/** The digests of a body or of an object's content. */
export interface Digests {
  readonly bytes: number;
  /** In hexadecimal. */
  readonly md5: string;
  /** The value is in base64. */
  readonly checksum: { readonly algorithm: ChecksumAlgorithm; readonly value: string } | undefined;
}

/**
 * A request's body, without any `aws-chunked` framing. It can be read once. `100 Continue` is sent only when reading
 * begins.
 */
export interface Body {
  /** The announced length, if there is one. */
  readonly bytes: number | undefined;
  /** The algorithm of the checksum that the client sends in a header or a trailer, if it sends one. */
  readonly algorithm: ChecksumAlgorithm | undefined;
  /**
   * Passes the body to `sink`, one call at a time. The sink must copy what it keeps. The result resolves only if the
   * length, the signatures and all digests that the client sent are right, so the caller must publish nothing before
   * that.
   * @param algorithm the checksum to compute if the client sends none
   * @param etag may take the place of the MD5 in the result, if only a checksum has to be verified
   * @throws S3Error
   */
  receive(sink: (data: Uint8Array) => Promise<void>, algorithm?: ChecksumAlgorithm, etag?: string): Promise<Digests>;
  /**
   * Returns a small body, such as an XML document, verified like `receive`.
   * @param ownChecksum false if the `x-amz-checksum-…` headers describe something else, as in CompleteMultipartUpload
   * @throws S3Error, at once if the announced length exceeds `bytesMax`
   */
  buffer(bytesMax: number, ownChecksum?: boolean): Promise<Buffer>;
}

/** The server whose defaults apply in place of those of AWS. */
export type Compat = 'minio';

export interface S3Request {
  /** A request of the console or to a website never has this. */
  readonly compat?: Compat | undefined;
  /**
   * The service that the request is for. Absent for S3. A request to STS has its parameters in `query`, also those of
   * its body.
   */
  readonly service?: 'sts' | 'website';
  /** The query of a request to a website, as it appears in a URL. */
  readonly search?: string;
  readonly method: string;
  /** From the host name or the path. It is empty for a request to the service. */
  readonly bucket: string;
  /**
   * Percent-decoded, and never normalised except that `compat` drops leading slashes. It is empty for a request to a
   * bucket.
   */
  readonly key: string;
  /** The decoded parameters, without those of a presigned URL's signature. */
  readonly query: ReadonlyMap<string, string>;
  /** The further values of the parameters that the query repeats. */
  readonly repeats?: readonly (readonly [name: string, value: string])[] | undefined;
  /**
   * Names are in lower case, and values have one character for each byte. The `x-amz-…` parameters of a presigned URL
   * are included.
   */
  readonly headers: ReadonlyMap<string, string>;
  /**
   * The scheme and host at which the client reached the server, and the bucket's path if that is not in the host name.
   */
  readonly bucketUrl: string;
  /** Who has signed the request. This field and the next are undefined for an anonymous request. */
  readonly identity: SignerIdentity | undefined;
  readonly signature: Signature | undefined;
  readonly client: RequestPeer;
  readonly notes: RequestNotes;
  readonly body: Body;
  /** An offer to transfer the request's content directly. Set if the node that has received the request can do that. */
  readonly direct?: DirectOffer | undefined;
  /** Returns true once the client's connection has closed. */
  readonly hasClientLeft?: () => boolean;
  /** Set for the PUT of an entry of a snowball upload. See `Terms.replaces`. */
  readonly replaces?: Replaced | null;
}

export interface S3Response {
  /** The default is 200. */
  readonly status?: number;
  /** Values have one character for each byte. The server leaves out a header that HTTP cannot carry. */
  readonly headers?: Readonly<Record<string, string | number | undefined>>;
  /** An XML document. */
  readonly xml?: string;
  /** The type of that document if it is not XML. */
  readonly documentType?: string | undefined;
  /**
   * Content, whose length is in `headers`. The server is done with a piece before it asks for the next. It asks for the
   * first before it sends the headers, so that an early failure gets an error response. A later one closes the
   * connection.
   */
  readonly content?: AsyncGenerator<Uint8Array, void, undefined>;
  /**
   * Takes the place of `content` if another node sends that. It follows the headers, and resolves with true if all was
   * sent.
   */
  readonly transfer?: () => Promise<boolean>;
  /**
   * The content has no length, and ends with the connection. It yields an empty piece now and then, so that the server
   * can end it.
   */
  readonly isEndless?: boolean | undefined;
  /** The server calls this once when the response has ended, with any outcome. */
  readonly close?: () => Promise<void>;
}

/** Runs the operation that an authenticated request asks for. */
export type S3Handler = (request: S3Request) => Promise<S3Response>;

/** Computes digests, off the event loop unless the data is small. */
export interface Hashing {
  digest(content: AsyncIterable<Uint8Array>, algorithm: ChecksumAlgorithm | undefined): Promise<Digests>;
}
