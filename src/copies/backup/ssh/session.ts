/**
 * The calling end of a session with `ostraka backup serve`. It shows the other pool's directory as an
 * `IncomingTransfer` or an `OutgoingTransfer`.
 */
import { Buffer } from 'node:buffer';
import * as v from 'valibot';
import type { Cancel, Clock } from '../../../base/async/clock.js';
import { repeatEvery } from '../../../base/async/repeat-every.js';
import type { Uuid } from '../../../base/data/ids.js';
import { asOperatingError, refuse } from '../../../base/errors.js';
import { KiB } from '../../../base/limits.js';
import type { Included } from '../../../engine/namespace/api/included-paths.js';
import type { FileRange, MissingFile } from '../../../engine/namespace/api/missing-files.js';
import type { IncomingTransfer, OutgoingTransfer } from '../../../engine/namespace/api/mirrors.js';
import { type Change, isSamePosition, type ChangePosition, START } from '../../../engine/namespace/api/tree-changes.js';
import type { Throttle } from '../transfer/pump.js';
import { StreamReader, StreamWriter } from '../stream/stream-format.js';
import type { SshAddress } from './address.js';
import { SshChannel, type SshConnection, connectionLost, unexpected } from './channel.js';
import * as protocol from './protocol.js';
import { reviveError } from '../../../base/serialised-error.js';

const PING_MS = 10_000;
/** A limited transfer is paced in pieces of this size. */
const PACED_BYTES = 32 * KiB;

export interface SessionOptions {
  readonly clock: Clock;
  readonly throttle?: Throttle | undefined;
  /** Is told how far the other machine has come with the present request, except while it takes a stream. */
  readonly onProgress?: ((progress: protocol.RemoteProgress) => void) | undefined;
}

type Receive = Omit<Extract<protocol.SshRequest, { kind: 'receive' }>, 'kind'>;

/**
 * One session with the other machine. Calls must not overlap. After a failure within a stream, only `close` is left.
 */
export class SshSession {
  readonly #channel: SshChannel<protocol.SshReply, protocol.SshRequest>;
  readonly #stopPings: Cancel;
  #isUploading = false;
  #hasGreeted = false;

  constructor(
    private readonly address: SshAddress,
    private readonly connection: SshConnection,
    private readonly options: SessionOptions,
  ) {
    this.#channel = new SshChannel(connection.input, connection.output, protocol.replySchema, options.clock);
    this.#stopPings = repeatEvery(options.clock, PING_MS, () => this.#channel.offer({ kind: 'ping' }));
  }

  get sentBytes(): number {
    return this.#channel.sentBytes;
  }

  /** Sends the greeting, and returns the other end's answer. It comes first, and may be repeated. */
  async hello(): Promise<protocol.SshHello> {
    const { host, pool, path } = this.address;
    const greeting = { kind: 'hello', version: protocol.PROTOCOL_VERSION, pool, path } as const;
    const hello = await this.#ask(greeting, protocol.helloSchema);
    if (hello.isExtended !== true) refuse('EPROTO', `${host} runs an earlier release`, 'Upgrade Ostraka there.');
    this.#hasGreeted = true;
    return hello;
  }

  async incoming(request: Receive, accounts: Buffer | undefined): Promise<IncomingTransfer<protocol.Published>> {
    const { position, takesShares } = await this.#ask({ kind: 'receive', ...request }, protocol.readySchema);
    const writer = new StreamWriter();
    this.#isUploading = true;
    // A refusal may come at any time, and the other machine then reads no more.
    const published = this.#answer(protocol.publishedSchema);
    published.catch((thrown: unknown) => this.#channel.output.fail(asOperatingError(thrown)));
    await this.#upload(writer.header({ transfer: request.transfer, from: position }, takesShares));
    return {
      position,
      takesShares,
      add: (changes) => this.#upload(writer.changes(changes)),
      finish: async () => {
        await this.#upload(writer.end(accounts));
        this.#isUploading = false;
        return published;
      },
      // The other machine keeps what it has got when the session ends.
      close: async () => undefined,
    };
  }

  /** The result's `accounts` is set once its changes have ended. It cannot be measured, but `onProgress` is called. */
  async outgoing(
    state: Uuid,
    path: readonly string[],
    accounts: boolean,
    included?: Included,
  ): Promise<OutgoingTransfer & protocol.SshOpened & { readonly accounts: Buffer | undefined }> {
    const { transfer, ...more } = await this.#ask(
      { kind: 'open', state, path, accounts, included },
      protocol.openedSchema,
    );
    if (included !== undefined && more.isLimited !== true) {
      refuse(
        'ENOTSUP',
        `${this.address.host} cannot send several paths at once`,
        'Upgrade Ostraka there, or restore them one by one.',
      );
    }
    const reader = new StreamReader({ next: async () => ({ value: await this.#download() }) });
    const start = (from: ChangePosition, takesShares: boolean): Promise<void> =>
      this.#channel.send({ kind: 'send', from, takesShares });
    return {
      transfer,
      ...more,
      get accounts() {
        return reader.accounts;
      },
      async *changes(from = START, _mayReuse?: boolean, mayShare = false): AsyncGenerator<Change[], void, undefined> {
        await start(from, mayShare);
        const header = await reader.header();
        if (header.transfer.target.id !== transfer.target.id || !isSamePosition(header.from, from)) unexpected();
        yield* reader.changes();
      },
      measure: async () => refuse('ENOTSUP', 'the other machine measures the transfer'),
    };
  }

  async readFile(state: Uuid, file: MissingFile): Promise<FileRange | undefined> {
    if (!this.#hasGreeted) await this.hello();
    const { found } = await this.#ask({ kind: 'read', state, file }, protocol.readSchema);
    await this.options.throttle?.(found?.data.length ?? 0);
    return found && { ...found, data: Buffer.from(found.data, 'base64') };
  }

  /** Asks the other machine to read a state. */
  check(state: Uuid, since?: protocol.CheckedState): Promise<protocol.StateChecked> {
    return this.#ask({ kind: 'check', state, since }, protocol.checkedSchema);
  }

  close(): Promise<void> {
    this.#stopPings();
    return this.connection.close();
  }

  async #upload(pieces: readonly Buffer[]): Promise<void> {
    const { throttle } = this.options;
    if (throttle === undefined) return this.#channel.sendData(pieces);
    for (let rest = Buffer.concat(pieces); rest.length > 0; rest = rest.subarray(PACED_BYTES)) {
      await throttle(Math.min(rest.length, PACED_BYTES));
      await this.#channel.sendData([rest.subarray(0, PACED_BYTES)]);
    }
  }

  async #download(): Promise<Buffer> {
    const piece = await this.#read();
    if (!Buffer.isBuffer(piece)) return unexpected();
    await this.options.throttle?.(piece.length);
    return piece;
  }

  async #ask<T>(request: protocol.SshRequest, schema: v.GenericSchema<unknown, T>): Promise<T> {
    await this.#channel.send(request);
    return this.#answer(schema);
  }

  async #answer<T>(schema: v.GenericSchema<unknown, T>): Promise<T> {
    const reply = await this.#read();
    const parsed = v.safeParse(schema, Buffer.isBuffer(reply) ? undefined : reply.answer, { abortEarly: true });
    return parsed.success ? parsed.output : unexpected();
  }

  async #read(): Promise<Buffer | { readonly answer: unknown }> {
    for (;;) {
      const reply = (await this.#channel.read()) ?? connectionLost();
      if (Buffer.isBuffer(reply) || reply.kind === 'answer') return reply;
      if (reply.kind === 'error') {
        // A code that this machine does not know becomes EIO.
        const remoteCode = /^E[A-Z\d]+$/.test(reply.code) ? reply.code : 'EIO';
        const { code } = asOperatingError(Object.assign(new Error(), { code: remoteCode }));
        throw reviveError({ ...reply, code, message: `${this.address.host}: ${reply.message}` });
      }
      if (!this.#isUploading) this.options.onProgress?.(reply.progress);
    }
  }
}
