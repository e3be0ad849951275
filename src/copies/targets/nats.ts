/**
 * Publishes events to a NATS server. Without JetStream, an event counts as delivered once the server has read it and
 * has not objected.
 */
import { Buffer } from 'node:buffer';
import { setMaxListeners } from 'node:events';
import { jetstream } from '@nats-io/jetstream';
import { connect, credsAuthenticator, type NatsConnection, type NodeConnectionOptions } from '@nats-io/transport-node';
import type { Clock } from '../../base/async/clock.js';
import { withoutOpenSslRecord } from '../../base/crypto/authorities.js';
import { OperatingError } from '../../base/errors.js';
import { serverIdentityOptions, createTrustContext } from '../../base/net/trust.js';
import { buildEventMessage, eventSequencer } from '../../frontend/s3/events/message.js';
import type { EventRow } from '../../engine/namespace/api/outbox.js';
import { type TargetAccess, natsSubject, natsUrl } from './access.js';
import { SILENCE_MS } from './limits.js';
import { type EventSender, Watchdog } from './sender.js';
import { ignoreInCleanup, ignoreReportedElsewhere } from '../../base/expected-errors.js';

/** Events that share one round trip to the server. */
const BATCH = 64;

interface Link {
  readonly connection: NatsConnection;
  /** The server reports a forbidden subject apart from any message. */
  refusal?: Error;
}

function loginOf({ token }: TargetAccess, url: URL): NodeConnectionOptions {
  if (token?.includes('-----BEGIN') === true) return { authenticator: credsAuthenticator(Buffer.from(token)) };
  const [user = '', ...rest] =
    token?.split(':') ?? [url.username, ...(url.password === '' ? [] : [url.password])].map(decodeURIComponent);
  if (rest.length > 0) return { user, pass: rest.join(':') };
  return user === '' ? {} : { token: user };
}

/** Recognises the two texts with which the NATS library reports that nothing has answered a JetStream publication. */
function meansNoStream(reason: string): boolean {
  return /no responders|jetstream is not enabled/i.test(reason);
}

/** Whatever the library throws may stem from the server's answer or the operator's credentials. */
function natsFailure(thrown: unknown): never {
  if (thrown instanceof OperatingError) throw thrown;
  const reason = thrown instanceof Error ? withoutOpenSslRecord(thrown.message) || thrown.name : 'unknown';
  throw new OperatingError(
    'EIO',
    meansNoStream(reason) ? 'no NATS stream takes the subject' : `NATS failed: ${reason.slice(0, 200)}`,
  );
}

export class NatsSender implements EventSender {
  readonly batch = BATCH;
  readonly #closing = new AbortController();
  readonly #subject: string;
  #link: Promise<Link> | undefined;

  /** @param origin distinguishes the message ids of different pools and targets */
  constructor(
    private readonly access: TargetAccess,
    private readonly ca: string | undefined,
    private readonly clock: Clock,
    private readonly region: () => string,
    private readonly origin: string,
  ) {
    this.#subject = natsSubject(access);
    setMaxListeners(0, this.#closing.signal);
  }

  send(events: readonly EventRow[]): Promise<void> {
    return this.#publish(
      events.map((event) => ({
        text: buildEventMessage([event], this.region()),
        id: `${this.origin}-${eventSequencer(event)}`,
      })),
    );
  }

  async test(text: string | undefined): Promise<string[]> {
    await this.#publish(text === undefined ? [] : [{ text }]);
    return [];
  }

  close(): void {
    this.#closing.abort();
    this.#disconnect(this.#link);
  }

  #disconnect(link: Promise<Link> | undefined): void {
    if (this.#link === link) this.#link = undefined;
    link?.then(({ connection }) => connection.close().catch(natsFailure)).catch(ignoreInCleanup);
  }

  async #connect(): Promise<Link> {
    const { access, ca } = this;
    const url = natsUrl(access);
    // The delivery retries by itself, and must not follow the server to other addresses.
    const fixed = {
      reconnect: false,
      ignoreClusterUpdates: true,
      name: 'ostraka',
      timeout: SILENCE_MS,
      noAsyncTraces: true,
    };
    const options = { servers: url.host, ...fixed, ...loginOf(access, url) };
    const secure = () => {
      // The library passes `secureContext` on to Node, although its types lack the option.
      const tls = { ca, ...serverIdentityOptions(url.hostname), secureContext: createTrustContext({ ca }) };
      return connect({ ...options, tls });
    };
    // The library also begins TLS if the server offers it, but then takes no options.
    const ifDistrusted = (thrown: unknown) => (String(thrown).includes('certificate') ? secure() : natsFailure(thrown));
    const connecting = url.protocol === 'tls:' || ca !== undefined ? secure() : connect(options).catch(ifDistrusted);
    const link: Link = {
      connection: await connecting,
    };
    const watch = async (): Promise<void> => {
      for await (const status of link.connection.status()) {
        if (status.type === 'error') link.refusal = status.error;
      }
    };
    watch().catch(natsFailure).catch(ignoreReportedElsewhere);
    return link;
  }

  async #publish(messages: readonly { readonly text: string; readonly id?: string }[]): Promise<void> {
    if (this.#closing.signal.aborted) throw new OperatingError('ECANCELED', 'the delivery has stopped');
    this.#link ??= this.#connect().catch(natsFailure);
    const linking = this.#link;
    const publish = async (): Promise<void> => {
      const link = await linking;
      const { connection } = link;
      if (this.access.jetstream === true) {
        const stream = jetstream(connection, { timeout: SILENCE_MS });
        await Promise.all(messages.map(({ text, id }) => stream.publish(this.#subject, text, { msgID: id })));
      } else {
        for (const { text } of messages) connection.publish(this.#subject, text);
      }
      await connection.flush();
      // An objection precedes the answer to the flush, but reaches `watch` some promises later.
      await this.clock.yield();
      if (link.refusal !== undefined) throw link.refusal;
    };
    await new Watchdog(this.clock, SILENCE_MS, this.#closing.signal)
      .guard(publish().catch(natsFailure))
      .catch((error: unknown) => {
        this.#disconnect(linking);
        throw error;
      });
  }
}
