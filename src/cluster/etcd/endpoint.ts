/**
 * The connection to one member of etcd, with its token. The etcd3 package supplies the gRPC clients. Its own retries are bypassed, because
 * they would repeat a write whose outcome is unknown.
 */
import type { IOptions } from 'etcd3';
import { ConnectionPool } from 'etcd3/lib/connection-pool.js';
import { limitWait, type Clock } from '../../base/async/clock.js';
import { ETCD_PROBE_MS } from '../limits.js';
import type { Access, Credentials } from './credentials.js';
import { etcdFailure, isExpiredToken, refusedCertificate, type EtcdFailure } from './etcd-errors.js';

type Borrowed = Parameters<Parameters<ConnectionPool['withConnection']>[1]>[0];
type Service = Parameters<ConnectionPool['withConnection']>[0];
type Metadata = Borrowed['metadata'];

interface Call {
  cancel(): void;
}

export interface Stream<Response> extends AsyncIterable<Response>, Call {
  write(request: object): void;
  on(event: 'error', listener: () => void): void;
}

type UnaryMethod = (request: object, metadata: Metadata, done: (error: unknown, response: unknown) => void) => Call;

const CHANNEL_OPTIONS = {
  // A new connection must not reuse the socket of the one that hung.
  'grpc.use_local_subchannel_pool': 1,
  'grpc.enable_http_proxy': 0,
  'grpc.enable_retries': 0,
  'grpc.enable_channelz': 0,
  'grpc.service_config_disable_resolution': 1,
  'grpc.max_receive_message_length': -1,
  'grpc.initial_reconnect_backoff_ms': 100,
  'grpc.max_reconnect_backoff_ms': 500,
  // etcd closes connections that ping more often than every 5 s.
  'grpc.keepalive_time_ms': 10_000,
  'grpc.keepalive_timeout_ms': 10_000,
};

/** The value of gRPC's `connectivityState.READY`. */
const READY: number = 2;

export class Endpoint {
  readonly url: string;
  readonly #credentials: Credentials;
  readonly #probeKey: Buffer;
  readonly #clock: Clock;
  /** The credentials with which `#pool` was made. */
  #access: Access;
  #pool: ConnectionPool;
  /** Each function ends one call that is in progress. */
  readonly #running = new Set<(reason: string) => void>();
  #token: Promise<string | undefined> | undefined;
  #closed = false;
  #host: Borrowed['resource'] | undefined;

  /** @param probeKey a key that the user may read */
  constructor(url: string, credentials: Credentials, probeKey: Buffer, clock: Clock) {
    this.url = url;
    this.#credentials = credentials;
    this.#probeKey = probeKey;
    this.#clock = clock;
    this.#access = credentials.access;
    this.#pool = this.#newPool();
  }

  /** Resolves if the member belongs to a majority, which a linearizable read proves. */
  async probe(): Promise<void> {
    await this.call('KV', 'range', { key: this.#probeKey, count_only: true }, ETCD_PROBE_MS);
  }

  /** Connects unless there is a connection. A write that follows then fails ambiguously only if the member has just failed. */
  async connect(): Promise<void> {
    try {
      const { client } = await this.#borrow('KV', undefined);
      if (READY !== (client.getChannel().getConnectivityState(false) as number)) await this.probe();
    } catch (thrown) {
      throw Object.assign(etcdFailure(this.url, thrown), { unsent: true });
    }
  }

  /** Sends one request, and repeats it once if etcd has refused credentials that were renewed since. @throws EtcdFailure */
  async call<Response>(service: Service, method: string, request: object, limitMs: number): Promise<Response> {
    for (let repeated = false; ; repeated = true) {
      const access = this.#access;
      try {
        return await this.#callWithToken<Response>(service, method, request, limitMs);
      } catch (thrown) {
        const failure = etcdFailure(this.url, thrown);
        if (failure.code === 'ENOTCONN' || failure.code === 'EACCES') await this.#renewAccess();
        if (repeated || access === this.#access || !failure.unsent) throw this.#explain(failure);
      }
    }
  }

  /** Repeats a request once with a new token if the token has expired. */
  async #callWithToken<Response>(service: Service, method: string, request: object, limitMs: number): Promise<Response> {
    for (let renewed = false; ; renewed = true) {
      const token = this.#login();
      try {
        return await this.#unary<Response>(await this.#borrow(service, await token), method, request, limitMs);
      } catch (thrown) {
        const failure = etcdFailure(this.url, thrown);
        // A client without a token learns in this way that authentication was switched on.
        if (!isExpiredToken(failure) && !failure.reason.includes('user name is empty')) throw failure;
        if (this.#token === token) this.#token = undefined;
        if (renewed) throw failure;
      }
    }
  }

  /** Sends one request on a new stream, and yields the responses until the stream fails or `signal` aborts. @throws EtcdFailure */
  async *stream<Response>(service: Service, method: string, request: object, signal: AbortSignal): AsyncGenerator<Response, never> {
    const { client, metadata } = await this.#borrow(service, await this.#login());
    const open = Reflect.get(client, method) as (metadata: Metadata) => Stream<Response>;
    const stream = open.call(client, metadata);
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
    signal.addEventListener('abort', abort);
    try {
      stream.write(request);
      if (signal.aborted) abort();
      yield* stream;
      throw etcdFailure(this.url, 'the stream ended');
    } catch (thrown) {
      throw etcdFailure(this.url, ended ?? etcdFailure(this.url, thrown));
    } finally {
      signal.removeEventListener('abort', abort);
      this.#running.delete(end);
      stream.cancel();
    }
  }

  forgetToken(): void {
    this.#token = undefined;
  }

  /** Fails all calls in progress and drops the connections. The next call connects again. */
  reset(reason: string): void {
    for (const end of [...this.#running]) end(reason);
    this.#host?.resetAllServices();
  }

  close(): void {
    this.#closed = true;
    this.reset('the connection was closed');
  }

  #newPool(): ConnectionPool {
    // The types of etcd3 do not allow for a missing CA file.
    const credentials = this.#access.tls as IOptions['credentials'];
    return new ConnectionPool({ hosts: this.url, grpcOptions: CHANNEL_OPTIONS, ...(credentials && { credentials }) });
  }

  /** Connects and logs in again if the files of the credentials have changed. */
  async #renewAccess(): Promise<void> {
    await this.#credentials.refresh();
    if (this.#credentials.access === this.#access || this.#closed) return;
    this.reset('the credentials were renewed');
    [this.#access, this.#token] = [this.#credentials.access, undefined];
    this.#pool = this.#newPool();
  }

  /** Names the client certificate if it is out of date, and a member was there to refuse it. */
  #explain(failure: EtcdFailure): EtcdFailure {
    const isRefusal = /TLS handshake|ECONNRESET|EPIPE|[Cc]onnection dropped|SSL|socket disconnected|Failed to connect/.test(
      failure.message,
    );
    const fault = isRefusal ? this.#credentials.certificateFault : undefined;
    return fault === undefined ? failure : Object.assign(refusedCertificate(this.url, fault), { reason: fault, unsent: failure.unsent });
  }

  #login(): Promise<string | undefined> | undefined {
    const { login } = this.#access;
    if (login === undefined) return undefined;
    this.#token ??= this.#borrow('Auth', undefined)
      .then((borrowed) => this.#unary<{ token: string }>(borrowed, 'authenticate', login, ETCD_PROBE_MS))
      .then(
        ({ token }) => token,
        (thrown: unknown) => {
          const failure = etcdFailure(this.url, thrown);
          if (failure.reason.includes('authentication is not enabled')) return undefined;
          this.#token = undefined;
          throw Object.assign(failure, { unsent: true });
        },
      );
    return this.#token;
  }

  async #borrow(service: Service, token: string | undefined): Promise<Borrowed> {
    this.#requireOpen();
    const borrowed = await this.#pool.withConnection(service, (lent) => lent);
    this.#host = borrowed.resource;
    this.#requireOpen();
    // A member that has lost its majority then refuses requests and ends its streams, instead of keeping them waiting.
    borrowed.metadata.set('hasleader', 'true');
    if (token !== undefined) borrowed.metadata.set('token', token);
    return borrowed;
  }

  #requireOpen(): void {
    if (!this.#closed) return;
    this.#host?.resetAllServices();
    throw etcdFailure(this.url, 'the connection was closed');
  }

  #unary<Response>({ client, metadata }: Borrowed, method: string, request: object, limitMs: number): Promise<Response> {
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
      const call = (Reflect.get(client, method) as UnaryMethod).call(client, request, metadata, (error, response) => {
        settle();
        if (error === null) resolve(response as Response);
        else reject(etcdFailure(this.url, error));
      });
      const cancelTimer = limitWait(this.#clock, limitMs, () => {
        end('no answer in time');
      });
      this.#running.add(end);
    });
  }
}
