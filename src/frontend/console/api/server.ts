/** The interface between the daemon and the console's server. `startConsole` in ../server.ts implements it. */
import type { ObjectStore } from '../../../engine/namespace/api/object-store.js';
import type { PathStore } from '../../../engine/namespace/api/path-store.js';
import type { SnapshotStore } from '../../../engine/namespace/api/snapshots.js';
import type { S3Response } from '../../s3/api/exchange.js';
import type { S3Server, S3ServerOptions } from '../../s3/api/server.js';
import type { ApplicationRequest, HttpApplication } from '../../s3/api/application.js';
import type { RequestUri } from '../../s3/protocol/request-uri.js';
import type { ArchiveSource, BackupSelection } from './archive-source.js';
import type { Actor, LocalUser, ConsoleSession } from './route.js';
import type { NewTask, TaskReport } from './tasks.js';

/** An action in the console, as the audit log records it. */
export interface AuditedAction {
  readonly operation: string;
  readonly details: Readonly<Record<string, unknown>>;
  readonly failure: { readonly code: string; readonly message: string } | undefined;
}

/** Says with which key the daemon signs for a user. */
export type SigningChoice = Pick<ConsoleSession, 'web'> & { readonly keyId: string };

/** Verifies the name and the password with which the operator signs in. */
export interface OperatorPassword {
  /** A number that changes with the password. */
  readonly revision: number;
  /** @throws OperatingError EAGAIN */
  accepts(name: string, password: string): Promise<boolean>;
}

/** What the daemon does for the console. */
export interface ConsoleBackend {
  /** The admin API. Closing it interrupts its requests. */
  readonly api: Pick<HttpApplication, 'answer'> & { close(): void };
  readonly operator?: OperatorPassword;
  /**
   * Runs a request of the control protocol for the operator. A paged task ends when `connection` aborts.
   * @throws OperatingError
   */
  control(message: unknown, connection: AbortSignal, actor: Actor, partition: number): Promise<unknown>;
  readonly tasks: {
    list(): readonly TaskReport[];
    /** @throws OperatingError if the task fails at once */
    start(task: NewTask, actor: Actor, partition: number): Promise<TaskReport>;
    end(id: number): void;
  };
  /**
   * Asks another partition of a cluster to run the operator's request, with only these headers.
   * @throws OperatingError
   */
  readonly delegate?:
    | ((partition: number, request: ApplicationRequest, headers: ReadonlyMap<string, string>) => Promise<S3Response>)
    | undefined;
  /** Presigns a download with a user's own key. @throws OperatingError */
  share(
    signer: SigningChoice,
    wanted: { readonly bucket: string; readonly key: string; readonly seconds: number },
  ): Promise<unknown>;
  /**
   * Asks another partition of a cluster to run a user's S3 request. Returns undefined if the request is this one's.
   * @throws S3Error
   */
  readonly forward?:
    | ((request: ApplicationRequest, signer: SigningChoice, target: RequestUri) => Promise<S3Response | undefined>)
    | undefined;
  /** Opens files of a point in one of the pool's backups. The caller must close the result. */
  openBackup(selection: BackupSelection): Promise<ArchiveSource>;
  /** Resolves when the line is durable. */
  record(actor: Actor, action: AuditedAction): Promise<void>;
  metrics(): Promise<{ readonly contentType: string; readonly text: string }>;
  /** Returns false if the pool fails requests, or has not answered in time. */
  isServing(): Promise<boolean>;
  /** Returns the SHA-256 of the token for /metrics, in hexadecimal. */
  metricsTokenSha256(): string | undefined;
  /** Returns the S3 server's present settings, which also apply to a user's requests through the console. */
  s3Settings(): Pick<S3ServerOptions, 'region' | 'blockPublicAccess' | 'publicAcls' | 'compat'>;
}

type SharedOptions = Omit<
  S3ServerOptions,
  | 'store'
  | 'domain'
  | 'region'
  | 'blockPublicAccess'
  | 'publicAcls'
  | 'signatureV2'
  | 'compat'
  | 'limits'
  | 'application'
>;

export interface ConsoleOptions extends SharedOptions {
  readonly pool: string;
  /** The server runs only what partition 0 delegates, and trusts it. No router may lead to its socket. */
  readonly isDelegate?: boolean;
  /** The host names under which browsers may reach the server, besides localhost and `host`. */
  readonly domains?: readonly string[] | undefined;
  readonly backend: ConsoleBackend;
  readonly namespace: { readonly paths: PathStore; readonly objects: ObjectStore; readonly snapshots: SnapshotStore };
}

/** What the console can change while it runs. */
export type ConsoleChange = Pick<ConsoleOptions, 'tls' | 'trustedProxies' | 'domains'>;

export interface ConsoleServer extends Pick<
  S3Server<ConsoleChange>,
  'url' | 'ended' | 'update' | 'stopListening' | 'retire' | 'close'
> {
  /** Returns a secret that starts one operator's session, and the end of its validity in seconds since 1970. */
  createLink(user: LocalUser): { readonly secret: string; readonly expiresSeconds: number };
}
