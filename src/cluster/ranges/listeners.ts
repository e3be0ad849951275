/**
 * Lets a client listen to the events of all partitions of a bucket. It is disconnected whenever it may have missed one.
 */
import type { Cancel } from '../../base/async/clock.js';
import { repeatEvery } from '../../base/async/repeat-every.js';
import { listLayoutMembers } from '../../base/data/bucket-layout.js';
import { refuse } from '../../base/errors.js';
import type { Bucket } from '../../engine/namespace/api/object-store.js';
import type { EventRow, EventOutbox } from '../../engine/namespace/api/outbox.js';
import type { RangeContext } from './protocol.js';
import { ignoreAsUnknown } from '../../base/expected-errors.js';

/** A listener fetches the events of the other partitions this often. They keep this many for it, and for this long. */
const LISTEN_POLL_MS = 200;
const LISTEN_EVENTS_MAX = 10_000;
const LISTEN_IDLE_MS = 10_000;

/** Collects events for the listeners of other partitions. The outbox bounds their number. */
export class RemoteListeners {
  readonly #listeners = new Map<string, { readonly events: EventRow[]; wasAsked: boolean }>();
  #count = 0;

  constructor(private readonly context: RangeContext) {}

  async add(bucket: Bucket): Promise<string> {
    const { dependencies, clock } = this.context;
    const id = `${dependencies.epoch}.${this.#count++}`;
    const listener = { events: [] as EventRow[], wasAsked: false };
    const hear = (event: EventRow): void => {
      if (listener.events.length < LISTEN_EVENTS_MAX) listener.events.push(event);
      else this.#listeners.delete(id);
    };
    const stop = await dependencies.outbox.listen(bucket, hear, bucket.requester);
    const stopChecking = repeatEvery(clock, LISTEN_IDLE_MS, () => {
      if (!listener.wasAsked) {
        for (const end of [stop, stopChecking, () => this.#listeners.delete(id)]) end();
      }
      listener.wasAsked = false;
    });
    this.#listeners.set(id, listener);
    return id;
  }

  take(id: string): EventRow[] {
    const listener = this.#listeners.get(id) ?? refuse('ESTALE', 'the listener has missed events');
    listener.wasAsked = true;
    return listener.events.splice(0);
  }
}

async function listen(
  { dependencies, layouts, call, clock, partition }: RangeContext,
  bucket: Bucket,
  hear: (event?: EventRow) => void,
): Promise<Cancel> {
  const others = (): number[] =>
    [layouts.known(bucket.name)]
      .flatMap((layout) => (layout ? listLayoutMembers(layout) : []))
      .filter((each) => each !== partition);
  const ids = new Map(
    await Promise.all(others().map(async (each) => [each, await call(each, 'listen', { bucket })] as const)),
  );
  const stop = await dependencies.outbox.listen(bucket, hear, bucket.requester);
  const stopPolling = repeatEvery(clock, LISTEN_POLL_MS, async () => {
    const batches = await Promise.all([...ids].map(([each, id]) => call(each, 'events', id).catch(ignoreAsUnknown)));
    for (const event of batches.flat()) hear(event);
    if (others().some((each) => !ids.has(each))) hear();
  });
  return () => [stop, stopPolling].forEach((end) => end());
}

/** Returns an outbox whose listeners to a bucket hear the events of all its partitions. */
export function wholeOutbox(context: RangeContext): EventOutbox {
  const own = context.dependencies.outbox;
  return {
    targets: () => own.targets(),
    enable: () => own.enable(),
    setRules: (bucket, change) => own.setRules(bucket, change),
    replicationStatus: (...version) => own.replicationStatus(...version),
    awaitsCopy: (...version) => own.awaitsCopy(...version),
    listen: (bucket, hear, requester) =>
      bucket === undefined ? own.listen(bucket, hear, requester) : listen(context, { ...bucket, requester }, hear),
  };
}
