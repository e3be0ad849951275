/** The connection to one member of etcd, with its token. */
import { ChannelCredentials, Client, connectivityState, Metadata } from '@grpc/grpc-js';
import { type Cancel, limitWait, type Clock } from '../../base/async/clock.js';
import { serverIdentityOptions, createTrustContext } from '../../base/net/trust.js';
import { ETCD_PROBE_MS } from '../limits.js';
import type { EtcdAccess, Credentials } from './credentials.js';
import {
  etcdFailure,
  isAuthenticationOff,
  isExpiredToken,
  isMissingToken,
  refusedCertificate,
  type EtcdFailure,
} from './etcd-errors.js';
import { describeGrpcMethod, type Method, type Responses } from './messages.js';
import { ignoreInCleanup } from '../../base/expected-errors.js';

/** The stream on which leases are renewed is closed after this time without a renewal. */
const ETCD_RENEWAL_STREAM_MS = 4000;

const CHANNEL_OPTIONS = {
  // A new connection must not reuse the socket of the one that hung.
  'grpc.use_local_subchannel_pool': 1,
  'grpc.enable_http_proxy': 0,
  // gRPC must not repeat a write whose outcome is unknown.
  'grpc.enable_retries': 0,
  'grpc.enable_channelz': 0,
  'grpc.service_config_disable_resolution': 1,
  'grpc.max_receive_message_length': -1,
  'grpc.initial_reconnect_backoff_ms': 100,
  'grpc.max_reconnect_backoff_ms': 500,
  'grpc.keepalive_timeout_ms': 10_000,
};

/** Only a ping reveals the dead connection of a stream. etcd closes one that pings more often than every 5 s. */
const PING_MS = { stream: 10_000, other: 60_000 } as const;

function metadataOf(token: string | undefined): Metadata {
  const metadata = new Metadata();
  // A member that has lost its majority then refuses requests and ends its streams, instead of keeping them waiting.
  metadata.set('hasleader', 'true');
  if (token !== undefined) metadata.set('token', token);
  return metadata;
}

function createClient(url: string, { tls }: EtcdAccess, pingMs: number): Client {
  const options = { ...CHANNEL_OPTIONS, 'grpc.keepalive_time_ms': pingMs };
  const address = url.replace(/^https?:\/\//, '');
  if (!url.startsWith('https:')) return new Client(address, ChannelCredentials.createInsecure(), options);
  const { servername, ...check } = serverIdentityOptions(new URL(url).hostname);
  // gRPC's own variable names a private authority too.
  const security = process.env.GRPC_DEFAULT_SSL_ROOTS_FILE_PATH
    ? ChannelCredentials.createSsl(tls?.ca, tls?.key, tls?.cert, check)
    : ChannelCredentials.createFromSecureContext(createTrustContext(tls), check);
  // gRPC always sends a server name, and Node refuses an IP address as one.
  return new Client(address, security, {
    ...options,
    'grpc.ssl_target_name_override': servername || 'etcd.invalid',
  });
}

type Renewal = Responses['Lease/LeaseKeepAlive'];

interface RenewalStream {
  readonly responses: AsyncGenerator<Renewal, never>;
  readonly ending: AbortController;
  send?: (request: object) => void;
}

export class Endpoint {
  readonly url: string;
  readonly #credentials: Credentials;
  readonly #probeKey: Buffer;
  readonly #clock: Clock;
  /** The credentials with which `#clients` are made. */
  #access: EtcdAccess;
  /** Each service has its own connection, so that a large transaction does not delay the renewal of a lease. */
  readonly #clients = new Map<string, Client>();
  /** Each function ends one call that is in progress. */
  readonly #running = new Set<(reason: string) => void>();
  /** The subset of those functions that end a watch. */
  readonly #watches = new Set<(reason: string) => void>();
  #token: Promise<string | undefined> | undefined;
  #idleRenewals: { readonly stream: RenewalStream; readonly cancelExpiry: Cancel } | undefined;
  #closed = false;

  /** @param probeKey a key that the user may read */
  constructor(url: string, credentials: Credentials, probeKey: Buffer, clock: Clock) {
    this.url = url;
    this.#credentials = credentials;
    this.#probeKey = probeKey;
    this.#clock = clock;
    this.#access = credentials.access;
  }

  /** Resolves if the member belongs to a majority, which a linearizable read proves. */
  async probe(): Promise<void> {
    const token = this.#token;
    await this.call('KV/Range', { key: this.#probeKey, countOnly: true }, ETCD_PROBE_MS).catch((thrown: unknown) => {
      // A token names a position in etcd's own log. An etcd that was restored or emptied waits for that position, and
      // never refuses it.
      if (this.#token === token) this.forgetToken();
      throw thrown;
    });
  }

  /**
   * Connects unless there is a connection. A write that follows then fails ambiguously only if the member has just
   * failed.
   */
  async connect(): Promise<void> {
    try {
      if (this.#client('KV/Txn').getChannel().getConnectivityState(false) !== connectivityState.READY) {
        await this.probe();
      }
    } catch (thrown) {
      throw Object.assign(etcdFailure(this.url, thrown), { unsent: true });
    }
  }

  /**
   * Sends one request, and repeats it once if etcd has refused credentials that were renewed since.
   * @throws EtcdFailure
   */
  async call<M extends Method>(method: M, request: object, limitMs: number): Promise<Responses[M]> {
    for (let attempt = 1; ; attempt++) {
      const access = this.#access;
      try {
        return await this.#callWithToken(method, request, limitMs);
      } catch (thrown) {
        const failure = etcdFailure(this.url, thrown);
        if (failure.code === 'ENOTCONN' || failure.code === 'EACCES') await this.#renewAccess();
        if (attempt > 1 || access === this.#access || !failure.unsent) throw this.#explain(failure);
      }
    }
  }

  /** Repeats a request once with a new token if the token has expired. */
  async #callWithToken<M extends Method>(method: M, request: object, limitMs: number): Promise<Responses[M]> {
    for (let attempt = 1; ; attempt++) {
      const token = this.#login();
      try {
        return await this.#unary(method, await token, request, limitMs);
      } catch (thrown) {
        const failure = etcdFailure(this.url, thrown);
        // A client without a token learns in this way that authentication was switched on.
        if (!isExpiredToken(failure) && !isMissingToken(failure)) throw failure;
        if (this.#token === token) this.#token = undefined;
        if (attempt > 1) throw failure;
      }
    }
  }

  /**
   * Sends one request on a new stream, and yields the responses until the stream fails or `signal` aborts.
   * @param opened gets the function that sends a further request
   * @throws EtcdFailure
   */
  async *stream<M extends Method>(
    method: M,
    request: object,
    signal: AbortSignal,
    opened?: (send: (request: object) => void) => void,
  ): AsyncGenerator<Responses[M], never> {
    const metadata = metadataOf(await this.#login());
    const stream = this.#client(method).makeBidiStreamRequest(...describeGrpcMethod(method), metadata);
    let ended: string | undefined;
    const end = (reason: string): void => {
      ended ??= reason;
      stream.cancel();
    };
    const abort = (): void => {
      end('no answer in time');
    };
    // The iterator reports errors. Cancelling the stream causes one more after the iterator has ended.
    stream.on('error', () => undefined);
    this.#running.add(end);
    if (method === 'Watch/Watch') this.#watches.add(end);
    signal.addEventListener('abort', abort);
    try {
      stream.write(request);
      opened?.((next) => stream.write(next));
      if (signal.aborted) abort();
      yield* stream;
      throw etcdFailure(this.url, 'the stream ended');
    } catch (thrown) {
      throw etcdFailure(this.url, ended ?? etcdFailure(this.url, thrown));
    } finally {
      signal.removeEventListener('abort', abort);
      this.#running.delete(end);
      this.#watches.delete(end);
      stream.cancel();
    }
  }

  /**
   * Renews a lease. The stream is kept for the next renewal, because opening one costs more than that.
   * @throws EtcdFailure
   */
  async renew(id: string, limitMs: number): Promise<Renewal> {
    const kept = this.#idleRenewals;
    this.#idleRenewals = undefined;
    kept?.cancelExpiry();
    kept?.stream.send?.({ id });
    const stream = kept?.stream ?? this.#openRenewals(id);
    const end = (): void => stream.ending.abort();
    const cancel = limitWait(this.#clock, limitMs, end);
    const { value } = await stream.responses.next().finally(cancel);
    this.#dropRenewals();
    const cancelExpiry = this.#clock.after(ETCD_RENEWAL_STREAM_MS, () => this.#dropRenewals());
    this.#idleRenewals = { stream, cancelExpiry };
    return value;
  }

  #openRenewals(id: string): RenewalStream {
    const ending = new AbortController();
    const responses = this.stream('Lease/LeaseKeepAlive', { id }, ending.signal, (send) => (stream.send = send));
    const stream: RenewalStream = { ending, responses };
    return stream;
  }

  #dropRenewals(): void {
    const kept = this.#idleRenewals;
    this.#idleRenewals = undefined;
    kept?.cancelExpiry();
    kept?.stream.ending.abort();
    kept?.stream.responses.next().catch(ignoreInCleanup);
  }

  endWatches(): void {
    for (const end of this.#watches) end('another member gets the requests');
  }

  forgetToken(): void {
    this.#dropRenewals();
    this.#token = undefined;
  }

  /** Fails all calls in progress and drops the connections. The next call connects again. */
  reset(reason: string): void {
    this.#dropRenewals();
    for (const end of [...this.#running]) end(reason);
    for (const client of this.#clients.values()) client.close();
    this.#clients.clear();
  }

  close(): void {
    this.#closed = true;
    this.reset('the connection was closed');
  }

  /** Connects and logs in again if the files of the credentials have changed. */
  async #renewAccess(): Promise<void> {
    await this.#credentials.refresh();
    if (this.#credentials.access === this.#access || this.#closed) return;
    this.reset('the credentials were renewed');
    this.#access = this.#credentials.access;
    this.#token = undefined;
  }

  /** Names the client certificate if it is out of date, and a member was there to refuse it. */
  #explain(failure: EtcdFailure): EtcdFailure {
    const isRefusal =
      /TLS handshake|ECONNRESET|EPIPE|[Cc]onnection dropped|SSL|socket disconnected|Failed to connect/.test(
        failure.message,
      );
    const fault = isRefusal ? this.#credentials.certificateFault : undefined;
    return fault === undefined
      ? failure
      : Object.assign(refusedCertificate(this.url, fault), { reason: fault, unsent: failure.unsent });
  }

  #login(): Promise<string | undefined> | undefined {
    const { login } = this.#access;
    if (login === undefined) return undefined;
    this.#token ??= this.#unary('Auth/Authenticate', undefined, login, ETCD_PROBE_MS).then(
      ({ token }) => token,
      (thrown: unknown) => {
        const failure = etcdFailure(this.url, thrown);
        if (isAuthenticationOff(failure)) return undefined;
        this.#token = undefined;
        throw Object.assign(failure, { unsent: true });
      },
    );
    return this.#token;
  }

  #client(method: Method): Client {
    if (this.#closed) throw etcdFailure(this.url, 'the connection was closed');
    const service = method.slice(0, method.indexOf('/'));
    const client = this.#clients.getOrInsertComputed(service, () =>
      createClient(this.url, this.#access, service === 'Watch' || service === 'Lease' ? PING_MS.stream : PING_MS.other),
    );
    return client;
  }

  #unary<M extends Method>(
    method: M,
    token: string | undefined,
    request: object,
    limitMs: number,
  ): Promise<Responses[M]> {
    return new Promise((resolve, reject) => {
      const settle = (): void => {
        cancelTimer();
        this.#running.delete(end);
      };
      const end = (reason: string): void => {
        settle();
        reject(etcdFailure(this.url, reason));
        call.cancel();
      };
      const call = this.#client(method).makeUnaryRequest(
        ...describeGrpcMethod(method),
        request,
        metadataOf(token),
        (error, response) => {
          settle();
          if (error === null && response !== undefined) resolve(response);
          else reject(etcdFailure(this.url, error));
        },
      );
      const cancelTimer = limitWait(this.#clock, limitMs, () => {
        end('no answer in time');
      });
      this.#running.add(end);
    });
  }
}
