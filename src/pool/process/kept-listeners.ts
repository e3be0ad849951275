/**
 * The listening sockets that pass from one daemon to the next at a restart. They stay open across execve(2), so the
 * kernel queues new connections meanwhile instead of refusing them. Each has a name that says which server had it, and
 * at which address.
 */
import { closeSync } from 'node:fs';
import * as v from 'valibot';
import { nativeIo } from '../../base/native/native-io.js';

/** The environment variable with the names and the descriptors, in JSON. */
const LISTENERS = 'OSTRAKA_LISTENERS';
const listSchema = v.pipe(
  v.string(),
  v.parseJson(),
  v.array(v.tuple([v.string(), v.pipe(v.number(), v.integer(), v.minValue(3), v.maxValue(2 ** 30))])),
);

export class KeptListeners {
  readonly #descriptors = new Map<string, number>();

  /** Takes over the sockets that the last daemon has left, and removes their variable from `env`. */
  constructor(env: NodeJS.ProcessEnv = {}) {
    const list = v.safeParse(listSchema, env[LISTENERS]);
    Reflect.deleteProperty(env, LISTENERS);
    if (!list.success) return;
    for (const [name, descriptor] of list.output) {
      if (nativeIo().adoptListener(descriptor) >= 0) this.keep(name, descriptor);
    }
  }

  get descriptors(): number[] {
    return [...this.#descriptors.values()];
  }

  /** What the next daemon's environment needs. */
  get environment(): NodeJS.ProcessEnv {
    return this.#descriptors.size === 0 ? {} : { [LISTENERS]: JSON.stringify([...this.#descriptors]) };
  }

  keep(name: string, descriptor: number): void {
    const earlier = this.take(name);
    if (earlier !== undefined) closeSync(earlier);
    this.#descriptors.set(name, descriptor);
  }

  take(name: string): number | undefined {
    const descriptor = this.#descriptors.get(name);
    this.#descriptors.delete(name);
    return descriptor;
  }

  /** Closes the sockets that no server has taken. */
  closeAll(): void {
    for (const descriptor of this.#descriptors.values()) closeSync(descriptor);
    this.#descriptors.clear();
  }
}
