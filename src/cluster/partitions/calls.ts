/**
 * Calls between the leaders of two partitions. A payload is in V8's serialisation, and a connection has one call at a
 * time.
 */
import { createServer, type Socket } from 'node:net';
import { deserialize, serialize } from 'node:v8';
import { PendingWork } from '../../base/async/in-flight.js';
import { Semaphore } from '../../base/async/semaphore.js';
import { asOperatingError, OperatingError } from '../../base/errors.js';
import { MiB } from '../../base/limits.js';
import { ObjectError } from '../../engine/namespace/api/object-store.js';
import { Hold, unreachable } from '../peers/hold.js';
import type { Peers } from '../peers/peers.js';
import { listenLocally } from '../peers/wire.js';
import { CALLS_MAX } from './limits.js';
import { reviveError, serialiseError, type SerialisedError } from '../../base/serialised-error.js';
import { MessageStream } from '../../base/async/message-stream.js';
import { ignoreDisconnect } from '../../base/expected-errors.js';

/** The largest message. The largest real one holds all accounts, which take less than 16 MiB at their limits. */
const MESSAGE_BYTES_MAX = 64 * MiB;
/** The connections that a partition keeps to each other one, and the time for which it keeps them. */
const IDLE_CALLS_MAX = 8;
const IDLE_CALL_MS = 30_000;
/** A call without effects is sent again at most this often after its leader has failed. */
const CALL_RESENDS_MAX = 3;
/** The peer service that carries the calls between the leaders of partitions. */
export const CALL_SERVICE = 'partition';

/** Functions by their names. Each takes one argument. */
type Methods<M> = { readonly [Name in keyof M]: (argument: never) => Promise<unknown> };

interface Failure extends SerialisedError {
  readonly reason: ObjectError['reason'] | undefined;
}

/** `again` means that the server is stopping, and has not run the call. */
type Answer = { readonly ok: unknown } | { readonly failure: Failure } | { readonly again: true };

const messagesOf = (socket: Socket): MessageStream => new MessageStream(socket, MESSAGE_BYTES_MAX);

export interface CallServer {
  /** Finishes the calls in progress. */
  close(): Promise<void>;
}

/** Answers calls of `methods` on a Unix socket. @throws OperatingError if the socket cannot be created */
export async function serveCalls<M extends Methods<M>>(
  path: string,
  methods: M,
  callsMax = CALLS_MAX,
): Promise<CallServer> {
  const sockets = new Set<Socket>();
  const running = new PendingWork();
  const slots = new Semaphore(callsMax);
  const answer = async ({ name, argument }: { name: keyof M; argument: never }): Promise<Answer> => {
    try {
      if (!server.listening) return { again: true };
      if (!Object.hasOwn(methods, name)) {
        throw new OperatingError('EPROTO', 'the nodes of the cluster run different versions');
      }
      return { ok: await slots.run(() => methods[name](argument)) };
    } catch (thrown) {
      const reason = thrown instanceof ObjectError ? thrown.reason : undefined;
      return { failure: { ...serialiseError(asOperatingError(thrown)), reason } };
    }
  };
  const serve = async (socket: Socket): Promise<void> => {
    const messages = messagesOf(socket);
    for (;;) {
      const { call, payload } = await messages.read();
      const answered = answer(deserialize(payload) as Parameters<typeof answer>[0]);
      const written = answered.then((value) => messages.write({ call, payload: serialize(value) }));
      running.track(answered);
      await written;
    }
  };
  const server = createServer((socket) => {
    sockets.add(socket.on('error', () => socket.destroy()).on('close', () => sockets.delete(socket)));
    void serve(socket)
      .catch(ignoreDisconnect)
      .finally(() => socket.destroy());
  });
  await listenLocally(server, path);
  return {
    async close() {
      server.close();
      await running.idle();
      for (const socket of sockets) socket.unref().destroySoon();
    },
  };
}

async function exchange(messages: MessageStream, name: PropertyKey, argument: unknown): Promise<Answer> {
  await messages.write({ call: 0, payload: serialize({ name, argument }) });
  return deserialize((await messages.read()).payload) as Answer;
}

function resultOf(answer: Answer): unknown {
  if ('ok' in answer) return answer.ok;
  if ('again' in answer) throw new OperatingError('ECONNRESET', 'it is stopping');
  const { message, hint, reason } = answer.failure;
  throw reason === undefined ? reviveError(answer.failure) : new ObjectError(reason, message, hint);
}

/** A typed function that calls a method of another partition's leader by its name. */
export type Calling<M extends Methods<M>> = <Name extends keyof M>(
  name: Name,
  argument: Parameters<M[Name]>[0],
) => Promise<Awaited<ReturnType<M[Name]>>>;

/** Makes calls over one connection, and repeats none. */
export function callsOver<M extends Methods<M>>(socket: Socket): Calling<M> {
  const messages = messagesOf(socket);
  return (name, argument) => exchange(messages, name, argument).then(resultOf) as Promise<never>;
}

/** Calls the leaders of other partitions, and keeps idle connections to them. */
export class PartitionCaller<M extends Methods<M>> {
  /** For each partition, the idle connections, each with the cancellation of its expiry. */
  readonly #idle = new Map<number, Map<Socket, () => void>>();
  readonly #streams = new WeakMap<Socket, MessageStream>();
  readonly #busy = new Set<Socket>();
  #isAborted = false;

  constructor(
    private readonly peers: Peers,
    private readonly service = CALL_SERVICE,
  ) {}

  /**
   * Calls a partition's leader, and waits for a bounded time while there is none.
   * @param repeatable false for a call that must not run twice
   * @throws OperatingError ENOTCONN; the error of the method
   */
  async call<Name extends keyof M>(
    partition: number,
    name: Name,
    argument: Parameters<M[Name]>[0],
    repeatable = true,
  ): Promise<Awaited<ReturnType<M[Name]>>> {
    const hold = new Hold(this.peers.view, this.peers.clock);
    for (let resends = 0; ;) {
      if (this.#isAborted) {
        throw unreachable('the leader is stopping', `its call to partition ${partition} was given up`);
      }
      let socket: Socket | undefined;
      let answer: Answer = { again: true };
      let reason = 'the leader is stopping';
      try {
        socket = this.#takeIdle(partition) ?? (await this.peers.attempt(partition, this.service));
        const messages = this.#streams.getOrInsertComputed(socket, messagesOf);
        this.#busy.add(socket);
        answer = await exchange(messages, name, argument);
      } catch (thrown) {
        reason = asOperatingError(thrown).message;
        if (socket !== undefined) resends++;
        if (socket !== undefined && (!repeatable || resends > CALL_RESENDS_MAX)) {
          throw unreachable(`the leader of partition ${partition} changed before it answered`, reason);
        }
      } finally {
        if (socket !== undefined) this.#busy.delete(socket);
      }
      if ('again' in answer || socket === undefined) {
        socket?.destroy();
        await hold.pause(partition, reason);
        continue;
      }
      this.#keep(partition, socket);
      return resultOf(answer) as Awaited<ReturnType<M[Name]>>;
    }
  }

  close(): void {
    for (const idle of this.#idle.values()) {
      for (const socket of idle.keys()) socket.destroy();
    }
  }

  /** Works like `close`, and also fails the calls in progress and all later ones. */
  abort(): void {
    this.#isAborted = true;
    for (const socket of this.#busy) socket.destroy();
    this.close();
  }

  #takeIdle(partition: number): Socket | undefined {
    const idle = this.#idle.get(partition);
    for (const [socket, cancelExpiry] of idle ?? []) {
      idle?.delete(socket);
      cancelExpiry();
      if (this.peers.isCurrent(socket) && socket.writable) return socket;
      socket.destroy();
    }
    return undefined;
  }

  #keep(partition: number, socket: Socket): void {
    const idle = this.#idle.get(partition) ?? new Map<Socket, () => void>();
    const expire = (): void => {
      idle.delete(socket);
      socket.destroy();
    };
    if (idle.size >= IDLE_CALLS_MAX) expire();
    else this.#idle.set(partition, idle.set(socket, this.peers.clock.after(IDLE_CALL_MS, expire)));
  }
}
