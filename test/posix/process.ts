/**
 * Controls one process (agent.cc) that executes system calls with a given uid, gid and groups. A caller may start calls
 * without waiting for earlier ones, and they run in that order.
 */
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import type { Readable, Writable } from 'node:stream';

/** What one system call came to. */
export interface Answer {
  /** The call as it was made, for messages. */
  readonly call: string;
  /** The errno's name; undefined: it succeeded. */
  readonly error: string | undefined;
  readonly value: number;
  /** What came back in buffers. */
  readonly out: readonly Buffer[];
}

/** `ok`, or the errno. */
export function outcome({ error }: Answer): string {
  return error ?? 'ok';
}

/** No call of these tests waits longer, also on a busy machine. */
const CALL_LIMIT_MS = 180_000;
/** The description of a tree reads every file, which at the end are those of all cases. */
export const TREE_LIMIT_MS = 900_000;

export interface Who {
  readonly name: string;
  readonly uid: number;
  readonly gid: number;
  readonly groups: readonly number[];
}

export const STAFF = 4100;
export const GUESTS = 4200;
export const ROOT: Who = { name: 'root', uid: 0, gid: 0, groups: [] };
/** Two users that need not exist; they share a group. */
export const ALICE: Who = { name: 'alice', uid: 4001, gid: 4001, groups: [STAFF] };
export const BOB: Who = { name: 'bob', uid: 4002, gid: 4002, groups: [STAFF, GUESTS] };

interface Waiting {
  readonly call: string;
  readonly resolve: (answer: Answer) => void;
  readonly reject: (error: Error) => void;
}

/** A running agent, on this machine or on another. */
export interface Agent {
  readonly pid: number;
  readonly commands: Writable;
  readonly answers: Readable;
  /** Resolves with the reason when the agent has ended. */
  readonly ended: Promise<string>;
  kill(): void;
}

function startAgent(program: string, { uid, gid, groups }: Who): Agent {
  const child = spawn(program, [String(uid), String(gid), groups.join(',')], {
    stdio: ['pipe', 'pipe', 'inherit'],
    cwd: '/',
  });
  const ended = new Promise<string>((resolve) => {
    child.on('error', (error) => resolve(error.message));
    child.on('exit', (code, signal) => resolve(`exit ${code ?? signal ?? ''}`));
  });
  const kill = (): void => void child.kill('SIGKILL');
  return { pid: child.pid ?? 0, commands: child.stdin, answers: child.stdout, ended, kill };
}

export class Process {
  readonly who: Who;
  readonly #agent: Agent;
  readonly #waiting: Waiting[] = [];
  #ended: string | undefined;

  /** @param agent the program to start, or an agent that runs as `who` */
  constructor(agent: string | Agent, who: Who) {
    this.who = who;
    this.#agent = typeof agent === 'string' ? startAgent(agent, who) : agent;
    const end = (why: string): void => {
      this.#ended = why;
      for (const { call, reject } of this.#waiting.splice(0)) {
        reject(new Error(`${who.name}'s process ended (${why}) in ${call}`));
      }
    };
    void this.#agent.ended.then(end);
    this.#agent.commands.on('error', () => undefined);
    const lines = createInterface({ input: this.#agent.answers, crlfDelay: Infinity });
    lines.on('error', () => undefined);
    lines.on('line', (line) => {
      const waiting = this.#waiting.shift();
      waiting?.resolve(parse(line, waiting.call));
    });
  }

  get pid(): number {
    return this.#agent.pid;
  }

  get alive(): boolean {
    return this.#ended === undefined;
  }

  /** Sends a command; `call` is what messages name it. */
  send(command: string, call: string, limitMs = CALL_LIMIT_MS): Promise<Answer> {
    if (this.#ended !== undefined) {
      return Promise.reject(new Error(`${this.who.name}'s process has ended: ${this.#ended}`));
    }
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => {
        this.kill();
        reject(new Error(`${call} did not return within ${limitMs} ms`));
      }, limitMs);
      const settle =
        <T>(then: (value: T) => void) =>
        (value: T): void => {
          clearTimeout(timer);
          then(value);
        };
      this.#waiting.push({ call: `${this.who.name}: ${call}`, resolve: settle(resolve), reject: settle(reject) });
      this.#agent.commands.write(`${command}\n`);
    });
  }

  kill(): void {
    this.#agent.kill();
  }

  /** Ends it and waits until it is gone. */
  async end(): Promise<void> {
    if (this.#ended !== undefined) return;
    this.kill();
    await this.#agent.ended;
  }
}

function parse(line: string, call: string): Answer {
  if (line.startsWith('!')) return { call, error: line.slice(1), value: -1, out: [] };
  const [value = '', ...out] = line.slice(1).split(' ');
  return { call, error: undefined, value: Number(value), out: out.map((text) => Buffer.from(text, 'hex')) };
}
