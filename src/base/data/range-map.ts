/**
 * A sorted map from disjoint ranges of a file to values. A new range replaces what it overlaps, and adjacent ranges
 * with the same value are merged. Write buffers and read plans are built on it.
 */
export interface MappedRange<T> {
  readonly start: number;
  /** Exclusive. */
  readonly end: number;
  readonly value: T;
}

export class RangeMap<T> {
  #ranges: MappedRange<T>[] = [];
  readonly #displaced: ((value: T, bytes: number) => void) | undefined;

  /** @param displaced called with the bytes that a value loses to a new range or a cut */
  constructor(displaced?: (value: T, bytes: number) => void) {
    this.#displaced = displaced;
  }

  /** Number of ranges. */
  get size(): number {
    return this.#ranges.length;
  }

  /** All ranges in order. The array is valid until the next change. */
  get ranges(): readonly MappedRange<T>[] {
    return this.#ranges;
  }

  /** Returns the index of the first range that ends after `offset`. */
  #first(offset: number): number {
    let low = 0;
    let high = this.#ranges.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const range = this.#ranges[middle];
      if (range !== undefined && range.end <= offset) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** Sets the value of `start` … `end`. */
  set(start: number, end: number, value: T): void {
    this.#replace(start, end, { start, end, value });
  }

  /** Removes everything from `offset` on. */
  cut(offset: number): void {
    this.#replace(offset, Infinity, undefined);
  }

  #replace(start: number, end: number, range: MappedRange<T> | undefined): void {
    const ranges = this.#ranges;
    if (ranges.length === 0) {
      if (range !== undefined) ranges.push(range);
      return;
    }
    const first = this.#first(start);
    let last = first;
    const replacement: MappedRange<T>[] = [];
    let tail: MappedRange<T> | undefined;
    for (; last < ranges.length; last++) {
      const old = ranges[last];
      if (old === undefined || old.start >= end) break;
      if (old.start < start) replacement.push({ start: old.start, end: start, value: old.value });
      if (old.end > end) tail = { start: end, end: old.end, value: old.value };
      this.#displaced?.(old.value, Math.min(old.end, end) - Math.max(old.start, start));
    }
    if (range !== undefined) replacement.push(range);
    if (tail !== undefined) replacement.push(tail);
    let from = first;
    let to = last;
    const before = first === 0 ? undefined : ranges[first - 1];
    if (before !== undefined && touches(before, replacement[0])) {
      from--;
      replacement.unshift(before);
    }
    const after = ranges[last];
    if (after !== undefined && touches(replacement.at(-1), after)) {
      to++;
      replacement.push(after);
    }
    ranges.splice(from, to - from, ...joined(replacement));
  }

  /** Yields the ranges clipped to `start` … `end`, in order. */
  *within(start: number, end: number): Generator<MappedRange<T>> {
    for (let at = this.#first(start); at < this.#ranges.length; at++) {
      const range = this.#ranges[at];
      if (range === undefined || range.start >= end) return;
      yield range.start >= start && range.end <= end
        ? range
        : { start: Math.max(range.start, start), end: Math.min(range.end, end), value: range.value };
    }
  }

  /** Returns true if all of `start` … `end` has this value. */
  covered(start: number, end: number, value: T): boolean {
    const range = this.#ranges[this.#first(start)];
    return range !== undefined && range.value === value && range.start <= start && range.end >= end;
  }

  clear(): void {
    this.#ranges = [];
  }
}

function touches<T>(left: MappedRange<T> | undefined, right: MappedRange<T> | undefined): boolean {
  return left !== undefined && right !== undefined && left.end === right.start && left.value === right.value;
}

function joined<T>(ranges: readonly MappedRange<T>[]): MappedRange<T>[] {
  const out: MappedRange<T>[] = [];
  for (const range of ranges) {
    const last = out.at(-1);
    if (last !== undefined && touches(last, range)) {
      out[out.length - 1] = { start: last.start, end: range.end, value: range.value };
    } else {
      out.push(range);
    }
  }
  return out;
}
