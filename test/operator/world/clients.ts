/**
 * One client writes through the mount and one through S3 while a command runs. The simulation's model of a file says
 * what each file may hold afterwards: what was acknowledged last, or a write that was under way at a crash.
 */
import { open, readFile } from 'node:fs/promises';
import { ModelFile } from '../../simulation/clients/model.js';
import { expect } from '../../simulation/violation.js';
import { sleep } from '../../support/pool.js';
import type { Dice } from '../dice.js';
import type { Machine } from './machine.js';

const BUCKET = 'live';
const SIZES = [900, 150_000];
/** The clients leave most of the processor to the command. */
const PAUSE_MS = 150;
/** The position of the log is not visible from outside. No power is cut here, so every commit is before its end. */
const LOG_START = 0;
const LOG_END = 1;

type FrontEnd = 'mount' | 's3';
export type ClientErrors = Partial<Record<FrontEnd, string>>;

interface LiveFile {
  readonly frontEnd: FrontEnd;
  readonly path: string;
  readonly model: ModelFile;
}

export class Clients {
  readonly #files: LiveFile[] = [];
  #loops: Promise<void>[] = [];
  #errors: ClientErrors = {};
  #isRunning = false;

  constructor(
    private readonly world: Machine,
    private readonly dice: Dice,
  ) {}

  async setUp(): Promise<void> {
    await this.world.call('bucket-create', { name: BUCKET });
    for (const frontEnd of ['mount', 's3'] as const) {
      for (const size of SIZES) {
        const path = `${BUCKET}/${frontEnd}-${size}`;
        const content = this.dice.bytes(size);
        await this.world.put(path, content);
        this.#files.push({ frontEnd, path, model: new ModelFile(this.#files.length, content, LOG_START) });
      }
    }
  }

  start(): void {
    this.#isRunning = true;
    this.#loops = [this.#work('mount'), this.#work('s3')];
  }

  /** Returns the errors that the clients have met. */
  async stop(): Promise<ClientErrors> {
    this.#isRunning = false;
    await Promise.all(this.#loops);
    const errors = this.#errors;
    this.#errors = {};
    return errors;
  }

  async verify(): Promise<void> {
    for (const { path, model } of this.#files) {
      const content = await this.world.get(path);
      model.recovered({ content, mtime: 0 }, LOG_END, false);
      const mounted = await readFile(this.world.pool.at(path));
      expect(mounted.equals(content), 'bytes', `the mount and S3 differ in ${path}`);
    }
  }

  /** A client ends at its first error. */
  async #work(frontEnd: FrontEnd): Promise<void> {
    const files = this.#files.filter((file) => file.frontEnd === frontEnd);
    try {
      while (this.#isRunning) {
        await this.#rewrite(this.dice.pick(files));
        await sleep(PAUSE_MS);
      }
    } catch (error) {
      this.#errors[frontEnd] = String(error);
    }
  }

  async #rewrite({ frontEnd, path, model }: LiveFile): Promise<void> {
    const data = Buffer.alloc(model.content.length, this.dice.bytes(251));
    model.change({ kind: 'write', offset: 0, data }, LOG_START);
    if (frontEnd === 's3') {
      await this.world.put(path, data);
    } else {
      const file = await open(this.world.pool.at(path), 'r+');
      await file.writeFile(data).finally(() => file.close());
    }
    model.committed(model.version, LOG_START);
  }
}
