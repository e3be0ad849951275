/**
 * A weighted semaphore that serves callers in order of arrival. Each caller takes one unit or a given weight, such as a
 * number of bytes. The callers themselves must bound how many of them wait.
 */
export class Semaphore {
  readonly #waiting: { readonly weight: number; readonly go: () => void }[] = [];
  readonly #count: number;
  #free: number;

  constructor(count: number) {
    this.#count = count;
    this.#free = count;
  }

  /** Runs `work` once enough units are free. Work that weighs more than the total runs alone. */
  async run<T>(work: () => Promise<T>, weight = 1): Promise<T> {
    const taken = Math.min(weight, this.#count);
    // A new caller never overtakes a waiting one, even with a smaller weight.
    if (this.#waiting.length === 0 && this.#free >= taken) this.#free -= taken;
    else await new Promise<void>((go) => this.#waiting.push({ weight: taken, go }));
    try {
      return await work();
    } finally {
      this.#free += taken;
      for (let next = this.#waiting[0]; next !== undefined && next.weight <= this.#free; next = this.#waiting[0]) {
        this.#waiting.shift();
        this.#free -= next.weight;
        next.go();
      }
    }
  }
}
