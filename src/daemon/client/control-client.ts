/** The command's end of the control socket. */
import { lstat, readFile } from 'node:fs/promises';
import { createConnection, type Socket } from 'node:net';
import { dirname } from 'node:path';
import * as v from 'valibot';
import { limitWait, systemClock } from '../../base/async/clock.js';
import { asOperatingError, crashOnBug, ignoreFailure, OperatingError, orElse } from '../../base/errors.js';
import { CONTROL_LINE_BYTES_MAX, answerSchema, errorFrom, type ControlRequest } from '../control/control-protocol.js';
import { daemonPaths, ownUid, type Folders, type PoolIdentity } from '../config/folders.js';
import { LineReader } from '../control/line-reader.js';

/** A daemon that lives answers `stop-progress` at once, whatever else it does. */
const SIGN_OF_LIFE_MS = 5000;

export class ControlClient {
  readonly #socket: Socket;
  readonly #waiting: { resolve: (ok: unknown) => void; reject: (error: OperatingError) => void }[] = [];
  readonly #closed: Promise<void>;

  private constructor(socket: Socket) {
    this.#socket = socket;
    const reader = new LineReader(CONTROL_LINE_BYTES_MAX);
    socket.setEncoding('utf8');
    socket.on('data', (text) => {
      try {
        for (const line of reader.add(String(text))) this.#answered(line);
      } catch (error) {
        this.#fail(asOperatingError(error));
      }
    });
    socket.on('error', (error) => {
      this.#fail(asOperatingError(error));
    });
    this.#closed = new Promise((resolve) => {
      socket.on('close', () => {
        this.#fail(
          new OperatingError('ECONNRESET', 'the daemon ended without an answer', {
            hint: 'Its log, in the state folder, says why; the next mount recovers.',
          }),
        );
        resolve();
      });
    });
  }

  /**
   * Connects to the daemon of a pool; undefined when none listens there.
   * @throws OperatingError EACCES where the folder is another user's: so is who listens there
   */
  static async connect(path: string): Promise<ControlClient | undefined> {
    const folder = dirname(path);
    const owner = (await lstat(folder).catch(ignoreFailure))?.uid ?? ownUid();
    if (owner !== ownUid())
      throw new OperatingError('EACCES', `this directory belongs to user ${owner}`, {
        path: folder,
        hint: `If it is the pool of that user, run the command as that user; otherwise remove it, or set OSTRAKA_RUN_DIR to a directory of your own.`,
      });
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

  #answered(line: string): void {
    const waiting = this.#waiting.shift();
    if (waiting === undefined) return;
    const answer = v.safeParse(answerSchema, JSON.parse(line));
    if (!answer.success) waiting.reject(new OperatingError('EPROTO', 'the daemon answered something else than was asked'));
    else if ('error' in answer.output) waiting.reject(errorFrom(answer.output.error));
    else waiting.resolve(answer.output.ok);
  }

  #fail(error: OperatingError): void {
    for (const waiting of this.#waiting.splice(0)) waiting.reject(error);
    this.#socket.destroy();
  }

  /** Sends a request and resolves with its answer. @throws OperatingError what the daemon says, or ECONNRESET when it ends. */
  request(request: ControlRequest): Promise<unknown> {
    return new Promise((resolve, reject) => {
      if (!this.#socket.writable) {
        reject(new OperatingError('ECONNRESET', 'the daemon has closed the connection'));
        return;
      }
      this.#waiting.push({ resolve, reject });
      this.#socket.write(JSON.stringify(request) + '\n');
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
 * Connects to the daemon of a pool once it has shown that it lives; undefined when none runs. What is asked of it afterwards may take as long as it takes.
 * @throws OperatingError ETIMEDOUT with its pid when it does not answer: then nothing was asked that it could do later
 */
export async function reachDaemon(folders: Folders, pool: PoolIdentity): Promise<ControlClient | undefined> {
  const paths = await daemonPaths(folders, pool);
  const client = await ControlClient.connect(paths.socket);
  if (client === undefined || (await lives(client))) return client;
  client.close();
  const pid = (await readFile(paths.pid, 'utf8').catch(orElse('?'))).trim();
  throw new OperatingError('ETIMEDOUT', `the daemon of pool "${pool.name}", process ${pid}, does not answer`, {
    hint: `Try again in a moment. If it stays so: kill -9 ${pid}. Another one takes its place, and what was saved is not lost.`,
  });
}

function lives(client: ControlClient): Promise<boolean> {
  return new Promise((resolve) => {
    const cancel = limitWait(systemClock, SIGN_OF_LIFE_MS, () => {
      resolve(false);
    });
    const answered = (outcome: unknown): void => {
      crashOnBug(outcome);
      cancel();
      resolve(true);
    };
    // An error is an answer, too; one that has ended is found out by the next request.
    client.request({ verb: 'stop-progress' }).then(answered, answered);
  });
}
