/** The command's end of the control socket. */
import { lstat, readFile } from 'node:fs/promises';
import { createConnection, type Socket } from 'node:net';
import { dirname } from 'node:path';
import * as v from 'valibot';
import { within } from '../../base/async/waiting.js';
import { limitWait, systemClock } from '../../base/async/clock.js';
import { MessageStream } from '../../base/async/message-stream.js';
import { asOperatingError, isErrno, OperatingError, orElse } from '../../base/errors.js';
import { packageRelease } from '../../base/package-root.js';
import { daemonPaths, ownUid, type Folders, type PoolIdentity } from '../../pool/config/folders.js';
import { ownCaller, type AuditCaller } from '../monitoring/audit/caller.js';
import { asFields } from '../monitoring/audit/filter.js';
import { serialisedErrorSchema, reviveError } from '../../base/serialised-error.js';
import type { AnyRequest } from '../api/operation.js';
import { CONTROL_LINE_BYTES_MAX } from '../limits.js';
import type { ControlRequest, AnswerOf, DaemonClient } from '../operations.js';
import { joinPayload, splitPayload } from './payload.js';
import { ignoreAbsent, ignoreOptionalStep } from '../../base/expected-errors.js';

/** A responsive daemon answers an introduction at once, however busy it is. */
const SIGN_OF_LIFE_MS = 5000;

/** The requests with which a command looks at the daemon of another release, and stops or replaces it. */
const FOR_ANY_RELEASE: readonly string[] = ['status', 'cluster-report', 'stop', 'stop-progress', 'restart'];

const answerSchema = v.union([v.object({ ok: v.unknown() }), v.object({ error: serialisedErrorSchema })]);

export class ControlClient implements DaemonClient {
  path: string | undefined;
  /** The command for which a node relays requests. By default this process introduces itself. */
  caller: AuditCaller | undefined;
  #introduced: AuditCaller | undefined;
  /** Set if the daemon is of another release than this process. */
  #otherRelease: OperatingError | undefined;
  readonly #socket: Socket;
  readonly #messages: MessageStream;
  readonly #waiting: { resolve: (ok: unknown) => void; reject: (error: OperatingError) => void }[] = [];
  readonly #closed: Promise<void>;

  private constructor(socket: Socket) {
    this.#socket = socket;
    this.#messages = new MessageStream(socket, CONTROL_LINE_BYTES_MAX);
    this.#receive().catch((thrown: unknown) =>
      isErrno(thrown, 'ECONNRESET') ? socket.destroy() : this.#fail(asOperatingError(thrown)),
    );
    socket.on('error', (error) => {
      // The close that follows a reset has the clearer message.
      const failure = asOperatingError(error);
      if (failure.code !== 'ECONNRESET') this.#fail(failure);
    });
    this.#closed = new Promise((resolve) => {
      socket.on('close', () => {
        this.#fail(
          new OperatingError('ECONNRESET', 'the daemon exited without answering', {
            hint: 'See its log, in the state directory, for the cause. The next mount recovers the pool.',
          }),
        );
        resolve();
      });
    });
  }

  /**
   * Connects to a control socket. Resolves with undefined if no daemon listens on it.
   * @throws OperatingError EACCES if the socket's directory belongs to another user, whose process could be listening
   */
  static async connect(path: string): Promise<ControlClient | undefined> {
    const folder = dirname(path);
    const stats = await lstat(folder).catch(ignoreAbsent);
    const owner = stats?.uid ?? ownUid();
    if (owner !== ownUid()) {
      throw new OperatingError('EACCES', `this directory belongs to user ${owner}`, {
        path: folder,
        hint:
          "If the pool is that user's, run the command as that user. " +
          'Otherwise remove the directory, or set OSTRAKA_RUN_DIR to one of your own.',
      });
    }
    return new Promise((resolve, reject) => {
      const socket = createConnection(path);
      socket.once('connect', () => {
        socket.removeAllListeners('error');
        resolve(new ControlClient(socket));
      });
      socket.once('error', (error: NodeJS.ErrnoException) => {
        if (error.code === 'ENOENT' || error.code === 'ECONNREFUSED') resolve(undefined);
        else reject(asOperatingError(error, { path }));
      });
    });
  }

  /** Uses a stream that leads to the control socket of a partition's leader. */
  static over(socket: Socket): ControlClient {
    return new ControlClient(socket);
  }

  get isOpen(): boolean {
    return this.#socket.writable;
  }

  async #receive(): Promise<never> {
    for (;;) await this.#handleAnswer(await this.#messages.readLine());
  }

  async #handleAnswer(line: string): Promise<void> {
    if (this.#waiting.length === 0) return;
    const { success, output } = v.safeParse(answerSchema, JSON.parse(line));
    // The request waits until its payload has arrived, so that it learns of a daemon that exits meanwhile.
    const ok = success && 'ok' in output ? await joinPayload(output.ok, this.#messages) : undefined;
    const waiting = this.#waiting.shift();
    if (!success) waiting?.reject(new OperatingError('EPROTO', 'the daemon sent an invalid answer'));
    else if ('error' in output) waiting?.reject(reviveError(output.error));
    else waiting?.resolve(ok);
  }

  #fail(error: OperatingError): void {
    for (const waiting of this.#waiting.splice(0)) waiting.reject(error);
    this.#socket.destroy();
  }

  /**
   * Sends a request and resolves with its answer. The daemon is trusted to follow the table.
   * @throws OperatingError the daemon's error, or ECONNRESET if the daemon exits
   */
  request<R extends ControlRequest>(request: R): Promise<AnswerOf<R['verb']>> {
    return this.forward(request) as Promise<AnswerOf<R['verb']>>;
  }

  /** Works like `request`, for a request of any operation. */
  forward(request: AnyRequest): Promise<unknown> {
    if (this.#otherRelease !== undefined && !FOR_ANY_RELEASE.includes(request.verb)) {
      return Promise.reject(this.#otherRelease);
    }
    const caller = this.caller ?? { ...ownCaller(), path: this.path };
    if (this.#introduced === undefined || this.#introduced.path !== caller.path) {
      this.#send({ ...caller, verb: 'caller' }).catch(ignoreOptionalStep);
    }
    this.#introduced = caller;
    return this.#send(request);
  }

  /** Introduces this process. If the daemon is of another release, most later requests fail with the step to take. */
  async compareReleases(pool: string): Promise<void> {
    const { release } = asFields(await this.#send({ ...ownCaller(), verb: 'caller' }));
    const own = await packageRelease();
    if (release === own) return;
    const message = `the daemon of pool "${pool}" is of another release than this command, which is ${own}`;
    const hint = `Switch it to this release: ostraka restart ${pool}`;
    this.#otherRelease = new OperatingError('EPROTO', message, { hint });
  }

  #send(message: object): Promise<unknown> {
    return new Promise((resolve, reject) => {
      if (!this.#socket.writable) {
        reject(new OperatingError('ECONNRESET', 'the daemon has closed the connection'));
        return;
      }
      this.#waiting.push({ resolve, reject });
      const { line, payload } = splitPayload(message);
      void this.#messages.writeLine(asFields(line), ...payload);
    });
  }

  /** Resolves when the daemon has closed the connection. */
  ended(): Promise<void> {
    return this.#closed;
  }

  close(): void {
    this.#socket.destroy();
  }
}

/**
 * Connects to the daemon of a pool and checks that it responds. Resolves with undefined if none runs. Later requests
 * have no timeout.
 * @throws OperatingError ETIMEDOUT if the daemon does not respond; no request was sent that it could still carry out
 * later
 */
export async function reachDaemon(folders: Folders, pool: PoolIdentity): Promise<ControlClient | undefined> {
  const paths = await daemonPaths(folders, pool);
  const client = await ControlClient.connect(paths.socket);
  if (client === undefined || (await isResponsive(client, pool.name))) return client;
  client.close();
  const pidFile = await readFile(paths.pid, 'utf8').catch(orElse('?'));
  const pid = pidFile.trim();
  throw new OperatingError('ETIMEDOUT', `the daemon of pool "${pool.name}", process ${pid}, does not answer`, {
    hint:
      `Try again in a moment. If this persists, run "kill -9 ${pid}". ` +
      'A new daemon then takes over, and no committed data is lost.',
  });
}

async function isResponsive(client: ControlClient, pool: string): Promise<boolean> {
  // An error counts as a response. If the daemon has exited, the next request finds that out.
  const answered = client.compareReleases(pool).then(() => true, orElse(true));
  return (await within(systemClock, SIGN_OF_LIFE_MS, answered, limitWait)) ?? false;
}
