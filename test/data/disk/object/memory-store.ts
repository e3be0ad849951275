/**
 * An object store in memory. Its faults are those that a user of `ObjectClient` must survive: a call fails, hangs,
 * takes effect without an answer, or takes effect long after it has failed or succeeded, in any order.
 */
import { OperatingError, type ErrnoName } from '../../../../src/base/errors.js';
import type {
  ListedObject,
  ListedPage,
  StoreListOptions,
  ObjectClient,
} from '../../../../src/data/disk/object/object-client.js';
import type { StoreSpace } from '../../../../src/base/data/store-space.js';

export interface StoreCall {
  readonly kind: 'create' | 'read' | 'delete' | 'list';
  /** The key, the first key of a deletion, or the prefix of a listing. */
  readonly key: string;
}

/**
 * - An error code: the call fails and has no effect.
 * - unanswered: the call takes effect, and fails with ETIMEDOUT.
 * - late: the call fails with ETIMEDOUT, and takes effect in `deliverLate`.
 * - repeated: the call succeeds, and takes effect again in `deliverLate`.
 * - A promise: the call waits for it.
 */
export type StoreFault = ErrnoName | 'unanswered' | 'late' | 'repeated' | Promise<unknown> | undefined;

export class MemoryStore {
  readonly objects = new Map<string, Buffer>();
  readonly calls: StoreCall[] = [];
  /** The keys that were ever sent with two different contents. It must stay empty. */
  readonly rewritten = new Set<string>();
  fault: (call: StoreCall) => StoreFault = () => undefined;
  /** The most entries on a page. */
  pageEntries = 1000;
  /** If false, the store overwrites objects, as one does that ignores conditional writes. */
  conditional = true;
  capacityBytes: number | undefined;
  /** What the store reports, if it is a host's pool. */
  space: StoreSpace | undefined;
  openClients = 0;
  readonly #sent = new Map<string, Buffer>();
  #late: (() => unknown)[] = [];

  constructor(readonly address = 's3://memory/disk') {}

  connect(): ObjectClient {
    this.openClients++;
    return {
      address: this.address,
      capacityBytes: this.capacityBytes,
      create: (key, content) => {
        const bytes = Buffer.concat(content);
        if (this.#sent.get(key)?.equals(bytes) === false) this.rewritten.add(key);
        this.#sent.set(key, bytes);
        return this.#call({ kind: 'create', key }, () => {
          if (this.conditional && this.objects.get(key)?.equals(bytes) === false) throw this.#error('EEXIST');
          this.objects.set(key, Buffer.from(bytes));
        });
      },
      read: (key, range) =>
        this.#call({ kind: 'read', key }, () => {
          const object = this.objects.get(key);
          if (object === undefined) throw this.#error('ENOENT');
          const content = range ? object.subarray(range.offset, range.offset + range.bytes) : object;
          const into = range?.into ?? Buffer.alloc(content.length);
          const copied = content.copy(into);
          return into.subarray(0, copied);
        }),
      delete: (keys) =>
        this.#call({ kind: 'delete', key: keys[0] ?? '' }, () => {
          for (const key of keys) this.objects.delete(key);
        }),
      list: (options) => this.#call({ kind: 'list', key: options.prefix }, () => this.#list(options)),
      space: async () => this.space,
      close: () => {
        this.openClients--;
      },
    };
  }

  keys(prefix = ''): string[] {
    return [...this.objects.keys()].filter((key) => key.startsWith(prefix)).sort();
  }

  /** Lets the late and repeated calls take effect, the newest first. */
  deliverLate(): void {
    const late = this.#late.reverse();
    this.#late = [];
    for (const effect of late) {
      try {
        effect();
      } catch (error) {
        if (!(error instanceof OperatingError)) throw error;
      }
    }
  }

  async #call<T>(call: StoreCall, effect: () => T): Promise<T> {
    this.calls.push(call);
    const fault = this.fault(call);
    await (typeof fault === 'object' ? fault : undefined);
    if (fault === 'late' || fault === 'repeated') this.#late.push(effect);
    if (typeof fault !== 'string' || fault === 'repeated') return effect();
    if (fault === 'unanswered') effect();
    throw this.#error(fault === 'late' || fault === 'unanswered' ? 'ETIMEDOUT' : fault);
  }

  #error(code: ErrnoName): OperatingError {
    return new OperatingError(code, `the store ${this.address} answered ${code}`, { disk: this.address });
  }

  #list({ prefix, delimited = false, after = '', token, limit = 1000 }: StoreListOptions): ListedPage {
    const objects: ListedObject[] = [];
    const prefixes: string[] = [];
    let last = token;
    for (const key of this.keys(prefix)) {
      const slash = delimited ? key.indexOf('/', prefix.length) : -1;
      const name = slash < 0 ? key : key.slice(0, slash + 1);
      if (key <= after || (last !== undefined && name <= last)) continue;
      if (objects.length + prefixes.length === Math.min(limit, this.pageEntries)) {
        return { objects, prefixes, next: last };
      }
      if (slash < 0) objects.push({ key, bytes: this.objects.get(key)?.length ?? 0 });
      else prefixes.push(name);
      last = name;
    }
    return { objects, prefixes, next: undefined };
  }
}

/** Stores by address, each created on first use. Pass `connect` to `objectOpener`. */
export class MemoryStores {
  readonly all = new Map<string, MemoryStore>();

  at(address: string): MemoryStore {
    const store = this.all.get(address) ?? new MemoryStore(address);
    this.all.set(address, store);
    return store;
  }

  readonly connect = (address: string): Promise<ObjectClient> => Promise.resolve(this.at(address).connect());
}
