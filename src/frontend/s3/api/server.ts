/**
 * The interface between the daemon and the S3 server. ../server.ts implements it in one process, and ../workers/ in
 * several.
 */
import { isIPv6 } from 'node:net';
import type { Clock, Random } from '../../../base/async/clock.js';
import { asOperatingError, OperatingError } from '../../../base/errors.js';
import type { Log } from '../../../base/log.js';
import type { RequestAudit } from './audit.js';
import type { Compat } from './exchange.js';
import type { BodyBytes, GivenLimits, S3Limits, ServerLoad } from './load.js';
import type { OtherPartitions, PartitionServing } from './partition.js';
import type { SharedServing } from './shared-load.js';
import type { HttpApplication } from './application.js';
import type { ServedStore } from './store.js';

/** The host names under which buckets are served as websites. */
export interface WebsiteHosts {
  /** BUCKET.NAME is the website of a bucket. It is in lower case. */
  readonly domain?: string | undefined;
  /** Returns the host names that must not be a website. */
  readonly reserved: () => readonly string[];
}

export interface S3ServerOptions {
  readonly store: ServedStore;
  /** Whether the pool is encrypted, which SSE-S3 needs. */
  readonly encrypted?: boolean | undefined;
  readonly host: string;
  /** 0 lets the kernel choose. */
  readonly port: number;
  /** A Unix socket that takes the place of the host and the port. Only this user can reach it. */
  readonly socket?: string | undefined;
  /** The paths of a certificate chain and its key, in PEM. The server reloads them when they change. */
  readonly tls?: { readonly cert: string; readonly key: string } | undefined;
  /** The name under which BUCKET.NAME addresses a bucket. */
  readonly domain?: string | undefined;
  readonly region: string;
  /** Whether Signature Version 2 is accepted. */
  readonly signatureV2: boolean;
  readonly compat?: Compat | undefined;
  /** Whether public ACLs and bucket policies are refused and ignored in all buckets. */
  readonly blockPublicAccess?: boolean | undefined;
  /** Whether public ACLs take effect in all buckets that nothing blocks. */
  readonly publicAcls?: boolean | undefined;
  /** The limits that differ from the defaults. */
  readonly limits?: GivenLimits | undefined;
  /** The addresses and networks from which X-Forwarded-For and X-Forwarded-Proto are believed. */
  readonly trustedProxies?: readonly string[] | undefined;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /** Receives every request when it has ended. */
  readonly audit?: RequestAudit | undefined;
  /** Answers all requests in place of the S3 API, if it is given. */
  readonly application?: HttpApplication | undefined;
  /** The host names of websites. If they are given, the server serves the websites of buckets, and not the S3 API. */
  readonly websites?: WebsiteHosts | undefined;
  /** How the server serves its partition. This field and the next are given only in a cluster. */
  readonly partition?: PartitionServing | undefined;
  readonly others?: OtherPartitions | undefined;
  /** What the server shares with the other processes that accept from its socket. Only a worker process has it. */
  readonly shared?: SharedServing | undefined;
}

/** What any listener can change while it runs. `tls` can name other files, but cannot be added or removed. */
export type ListenerSettings = Pick<S3ServerOptions, 'tls' | 'limits' | 'trustedProxies'>;

/** What an S3 server can change while it runs. */
export type ChangeableSettings = ListenerSettings &
  Pick<
    S3ServerOptions,
    'domain' | 'region' | 'signatureV2' | 'compat' | 'blockPublicAccess' | 'publicAcls' | 'websites'
  >;

/** Returns the options with all changeable settings replaced. A setting that is not given is removed. */
export function withSettings<Options extends ChangeableSettings>(
  options: Options,
  {
    tls,
    limits,
    trustedProxies,
    domain,
    region,
    signatureV2,
    compat,
    blockPublicAccess,
    publicAcls,
    websites,
  }: ChangeableSettings,
): Options {
  return {
    ...options,
    tls,
    limits,
    trustedProxies,
    domain,
    region,
    signatureV2,
    compat,
    blockPublicAccess,
    publicAcls,
    websites,
  };
}

export type ListenAddress = Pick<S3ServerOptions, 'host' | 'port' | 'tls' | 'socket'> & {
  readonly partition?: Pick<PartitionServing, 'socket' | 'url'> | undefined;
};

const hostAndPort = (host: string, port: number): string => `${isIPv6(host) ? `[${host}]` : host}:${port}`;

export function listenerUrl({ host, tls, partition }: ListenAddress, realPort: number): string {
  return partition?.url ?? `${tls === undefined ? 'http' : 'https'}://${hostAndPort(host, realPort)}`;
}

/** Returns the error for an address on which a server cannot listen. */
export function cannotListen({ host, port, socket, partition }: ListenAddress, cause: unknown): OperatingError {
  const { code, message } = asOperatingError(cause);
  const reason = code === 'EADDRINUSE' ? 'the address is already in use' : message;
  const address = partition?.socket ?? socket ?? hostAndPort(host, port);
  return new OperatingError(code, `cannot listen on ${address}: ${reason}`, { cause });
}

export interface WorkersState {
  readonly wanted: number;
  /** The processes that accept connections now. */
  readonly pids: readonly number[];
  /** Counts the workers that have ended unasked. */
  readonly replaced: number;
  /** Why none runs, if none can be started. */
  readonly failure: OperatingError | undefined;
}

export interface S3Server<Settings = ChangeableSettings> {
  /** With the real port, such as "http://127.0.0.1:9000". */
  readonly url: string;
  /** The limits in force. The limit on open files may have lowered those on connections. */
  readonly limits: S3Limits;
  readonly load: ServerLoad;
  /** What the requests that have not ended yet have transferred so far. */
  readonly bytesInFlight: BodyBytes;
  /**
   * For the server of a partition: when the oldest write in progress began, on the monotonic clock. Infinity if there
   * is none.
   */
  readonly oldestWriteMs: number;
  /** Only a server of worker processes has these two. The second must follow each change of `WebsiteHosts.reserved`. */
  readonly workers?: WorkersState;
  hostsChanged?(): void;
  /** Resolves when the server has closed, after `retire` or `close`. */
  readonly ended: Promise<void>;
  /**
   * Applies new settings without closing a connection that is in use. They hold for each request that begins after this
   * has resolved.
   * @throws OperatingError if the certificate cannot be used; nothing has changed then
   */
  update(settings: Settings): Promise<void>;
  /** Frees the address. The open connections are still served. */
  stopListening(): Promise<void>;
  /**
   * Stops listening, and resolves when the server begins no further request. The requests in progress may take any
   * time. The server closes after the last of them, unless `close` cuts them short.
   */
  retire(): Promise<void>;
  /**
   * Stops listening, gives the requests in progress a few seconds, and then closes their connections. When it resolves,
   * no request uses the store.
   * @param lingerMs the time in which an idle connection may still send one request
   */
  close(lingerMs?: number): Promise<void>;
}

/** What the status and the metrics show of a server. */
export type ServerFigures = Pick<S3Server, 'url' | 'limits' | 'load' | 'bytesInFlight' | 'workers'>;
