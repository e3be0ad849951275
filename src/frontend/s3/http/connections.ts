/**
 * The table of open connections. It counts down their timeouts, and chooses the one that makes room for a new
 * connection. Each connection is in the sets of its standing, oldest first, so no choice needs a search. The limits
 * count the connections of all workers, and each worker makes room among its own. If only another worker has a
 * connection to spare, the limit is exceeded until that worker's next check.
 */
import type { Socket } from 'node:net';
import type { TLSSocket } from 'node:tls';
import type { Cancel, Clock } from '../../../base/async/clock.js';
import type { Counts } from '../../../base/data/counts.js';
import { KiB } from '../../../base/limits.js';
import type { S3Limits, RefusalCause, Refusals } from '../api/load.js';
import type { LoadTables } from '../api/shared-load.js';
import {
  TIMEOUTS_AT_A_TIME,
  TIMEOUTS_PAUSE_MS,
  TIMEOUT_CHECK_MS,
  UNVERIFIED_BYTES_MAX,
  UNVERIFIED_TLS_MAX,
} from '../protocol/limits.js';
import { HttpConnection, type Peer, type ConnectionRegistry, type Standing } from './connection.js';

/**
 * A new connection has this long to send its first request before it can be evicted like any other without a verified
 * signature.
 */
export const NEWCOMER_MS = 3000;
/** New connections evict each other only if there are at least this many, so each has the time of this many accepts. */
export const NEWCOMERS_MIN = 64;
/**
 * A connection without a verified signature may hold this much in unfinished headers, queued requests and form fields.
 */
const UNVERIFIED_BYTES_FREE = 4 * KiB;

/** The connections of one address group, or of all. The busy ones are only counted. */
class Population {
  count = 0;
  readonly new = new Set<Entry>();
  readonly unverified = new Set<Entry>();
  readonly idle = new Set<Entry>();

  get strangers(): number {
    return this.new.size + this.unverified.size;
  }

  move(entry: Entry, from: Standing | undefined, to: Standing | undefined): void {
    if (from === undefined) this.count++;
    else if (from !== 'busy') this[from].delete(entry);
    if (to === undefined) this.count--;
    else if (to !== 'busy') this[to].add(entry);
  }
}

interface Entry {
  readonly connection: HttpConnection;
  readonly neighbours: Population;
  readonly openedMs: number;
  /** Undefined outside the table. */
  standing: Standing | undefined;
  key: string | undefined;
  /** The connection's part of `#unverifiedBytes`. */
  bytes: number;
}

type ConnectionLimit = 'connections' | 'address_connections';

const oldest = <T>(set: ReadonlySet<T> | undefined): T | undefined => set?.values().next().value;
const isSpare = (standing: Standing | undefined): boolean => standing === 'idle' || standing === 'unverified';

export class Connections implements ConnectionRegistry {
  readonly #open = new Map<Socket, Entry>();
  readonly #all = new Population();
  readonly #groups = new Map<string, Population>();
  /** The groups by their number of unverified connections, and the highest such number. */
  readonly #ranks = new Map<number, Set<Population>>();
  #topRank = 0;
  /** The connections whose `young` is true, whatever their standing. */
  readonly #young = new Set<Entry>();
  /** The counts of the connections of all workers: by their groups and in total, and by their keys. */
  readonly #counts: Counts;
  readonly #keys: Counts;
  /**
   * The counts of the connections in `#counts` that could be closed to make room. A single process does not count them.
   */
  readonly #spare: Counts | undefined;
  readonly #newcomersMin: number;
  readonly #refusals: Refusals;
  readonly #unverifiedBytesMax: number;
  readonly #unverifiedTlsMax: number;
  /** The connections that hold more than UNVERIFIED_BYTES_FREE, and the sum of what they hold. */
  readonly #heavy = new Set<Entry>();
  #unverifiedBytes = 0;
  /** The connections that have TLS state and have had no verified request. */
  readonly #unverifiedTls = new Set<Entry>();
  /** The connections that have timed out and are not closed yet. */
  readonly #overdue = new Set<Entry>();
  /** True if a connection has arrived since the last of those was closed. */
  #accepted = false;
  #cancelCheck: Cancel;
  #cancelClosing: Cancel | undefined;

  constructor(
    private readonly clock: Clock,
    private limits: S3Limits,
    tables: LoadTables,
  ) {
    this.#counts = tables.counts('connections');
    this.#keys = tables.counts('keyConnections');
    this.#refusals = tables.refusals;
    this.#unverifiedBytesMax = UNVERIFIED_BYTES_MAX / tables.processes;
    this.#unverifiedTlsMax = UNVERIFIED_TLS_MAX / tables.processes;
    this.#spare = tables.processes > 1 ? tables.counts('spareConnections') : undefined;
    this.#newcomersMin = NEWCOMERS_MIN / tables.processes;
    this.#cancelCheck = clock.after(TIMEOUT_CHECK_MS, () => this.#check());
  }

  get count(): number {
    return this.#open.size;
  }

  /**
   * Registers a new connection, in the place of another if necessary. If none can make room, it closes the socket and
   * returns undefined.
   */
  add(socket: Socket, peer: Peer): HttpConnection | undefined {
    const nowMs = this.clock.monotonicMs();
    this.#accepted = true;
    this.#age(nowMs);
    if (!this.#makeRoom(peer)) {
      socket.destroy();
      return undefined;
    }
    const neighbours = this.#groups.getOrInsertComputed(peer.group, () => new Population());
    const connection = new HttpConnection(socket, peer, this);
    const entry: Entry = { connection, neighbours, openedMs: nowMs, standing: undefined, key: undefined, bytes: 0 };
    this.#open.set(socket, entry);
    this.#young.add(entry);
    this.#count(this.#counts, peer, 1);
    this.#move(entry, connection.standing);
    socket.on('close', () => {
      this.#remove(entry);
      connection.wake();
    });
    return connection;
  }

  /** A connection beyond the new limit of its key is closed after its next request. */
  setLimits(limits: S3Limits): void {
    this.limits = limits;
    for (const entry of this.#open.values()) {
      const isExcess = entry.key !== undefined && this.#keys.get(entry.key) > limits.key_connections;
      if (isExcess) this.#setKey(entry, undefined);
    }
    this.#shedExcess();
  }

  /** Decides again which of the open connections are those of trusted proxies. */
  reviewProxies(isProxy: (address: string) => boolean): void {
    for (const { connection } of this.#open.values()) {
      connection.peer = { ...connection.peer, isProxy: isProxy(connection.peer.address) };
      this.classify(connection);
    }
  }

  /** Makes room for the state of a TLS handshake. */
  beginTls({ socket }: HttpConnection): void {
    if (this.#unverifiedTls.size >= this.#unverifiedTlsMax) this.#evict(oldest(this.#unverifiedTls), 'memory');
    const entry = this.#open.get(socket);
    if (entry !== undefined) this.#unverifiedTls.add(entry);
  }

  /** Moves a connection to the socket of its finished TLS handshake. */
  secure(connection: HttpConnection, socket: TLSSocket): void {
    const entry = this.#open.get(connection.socket);
    this.#open.delete(connection.socket);
    connection.secure(socket);
    if (entry !== undefined) this.#open.set(socket, entry);
  }

  get(socket: Socket): HttpConnection | undefined {
    return this.#open.get(socket)?.connection;
  }

  classify({ socket, standing }: HttpConnection): void {
    const entry = this.#open.get(socket);
    if (entry !== undefined) this.#move(entry, standing);
  }

  weigh({ socket, verified, unverifiedBytes }: HttpConnection): void {
    const entry = this.#open.get(socket);
    if (entry === undefined) return;
    if (verified) this.#unverifiedTls.delete(entry);
    this.#setBytes(entry, unverifiedBytes > UNVERIFIED_BYTES_FREE ? unverifiedBytes : 0);
    if (this.#unverifiedBytes <= this.#unverifiedBytesMax) return;
    for (const heavy of this.#heavy) {
      this.#evict(heavy, 'memory');
      if (this.#unverifiedBytes <= this.#unverifiedBytesMax) return;
    }
  }

  assign({ socket, peer }: HttpConnection, key: string): boolean {
    const entry = this.#open.get(socket);
    // A proxy uses one connection for many clients.
    if (entry === undefined || entry.key === key || peer.isProxy) return true;
    const allowed = this.#keys.get(key) < this.limits.key_connections;
    this.#setKey(entry, allowed ? key : undefined);
    if (!allowed) this.#refusals.key_connections++;
    return allowed;
  }

  all(): HttpConnection[] {
    return [...this.#open.values()].map(({ connection }) => connection);
  }

  /** Returns true if a connection that was opened in the last `withinMs` has yet to send its first request. */
  awaitsRequest(withinMs: number): boolean {
    const sinceMs = this.clock.monotonicMs() - withinMs;
    for (const { connection, openedMs } of this.#young) {
      if (connection.isUnused && openedMs > sinceMs) return true;
    }
    return false;
  }

  /**
   * Closes the connections that have no request in progress, or only a failed one. The others end with their current
   * response.
   */
  endAll(): void {
    for (const { connection } of this.#open.values()) {
      connection.ending = true;
      if (!connection.inUse || (connection.inputIgnored && connection.standing !== 'busy')) connection.close();
    }
  }

  closeAll(): void {
    this.#cancelCheck();
    this.#cancelClosing?.();
    for (const { connection } of this.#open.values()) connection.close();
  }

  #makeRoom({ group, isProxy }: Peer): boolean {
    if (!isProxy && this.#counts.get(group) >= this.limits.address_connections) {
      return this.#makeRoomIn(group, 'address_connections');
    }
    return this.#counts.get('') < this.limits.connections || this.#makeRoomIn('', 'connections');
  }

  #makeRoomIn(group: string, limit: ConnectionLimit): boolean {
    const victim = this.#victimIn(group, limit);
    if (victim === undefined && this.#counts.get(group) - (this.#spare?.get(group) ?? 0) < this.limits[limit]) {
      return true;
    }
    return this.#evict(victim, limit);
  }

  /** Makes the room that other workers have counted on, or that a lowered limit demands. */
  #shedExcess(): void {
    const shed = (group: string, limit: ConnectionLimit): void => {
      while (this.#counts.get(group) > this.limits[limit]) {
        const victim = this.#victimIn(group, limit);
        if (victim === undefined || (limit === 'address_connections' && victim.connection.peer.isProxy)) return;
        this.#evict(victim, limit);
      }
    };
    this.#age(this.clock.monotonicMs());
    for (const group of this.#groups.keys()) shed(group, 'address_connections');
    shed('', 'connections');
  }

  #victimIn(group: string, limit: ConnectionLimit): Entry | undefined {
    if (limit === 'connections') return this.#victim(this.#all, oldest(this.#ranks.get(this.#topRank)));
    const neighbours = this.#groups.get(group);
    return neighbours && this.#victim(neighbours, neighbours);
  }

  /**
   * A new connection is chosen only if there are so many that they must be a flood. The oldest of them has then had the
   * most time.
   * @param worst the group in `population` with the most unverified connections
   */
  #victim(population: Population, worst: Population | undefined): Entry | undefined {
    const flooded = population.new.size >= this.#newcomersMin && population.new.size > population.idle.size;
    const newcomer = flooded ? oldest(population.new) : undefined;
    const unverified = oldest(worst?.unverified);
    if (unverified === undefined) return newcomer ?? oldest(population.idle);
    return newcomer !== undefined && newcomer.neighbours.strangers > unverified.neighbours.strangers
      ? newcomer
      : unverified;
  }

  /** Returns false if there is no victim. */
  #evict(victim: Entry | undefined, cause: RefusalCause): boolean {
    this.#refusals[cause]++;
    if (victim === undefined) return false;
    this.#remove(victim);
    victim.connection.close();
    return true;
  }

  #remove(entry: Entry): void {
    if (entry.standing === undefined) return;
    const { socket, peer } = entry.connection;
    this.#open.delete(socket);
    this.#count(this.#counts, peer, -1);
    this.#young.delete(entry);
    this.#overdue.delete(entry);
    this.#unverifiedTls.delete(entry);
    this.#move(entry, undefined);
    this.#setKey(entry, undefined);
    this.#setBytes(entry, 0);
    if (entry.neighbours.count === 0) this.#groups.delete(peer.group);
  }

  #move(entry: Entry, to: Standing | undefined): void {
    const { standing: from, neighbours } = entry;
    if (from === to) return;
    const before = neighbours.unverified.size;
    entry.standing = to;
    if (this.#spare !== undefined && isSpare(from) !== isSpare(to)) {
      this.#count(this.#spare, entry.connection.peer, isSpare(to) ? 1 : -1);
    }
    this.#all.move(entry, from, to);
    neighbours.move(entry, from, to);
    const rank = neighbours.unverified.size;
    if (rank === before) return;
    const left = this.#ranks.get(before);
    const wasRanked = left?.delete(neighbours) === true;
    if (wasRanked && left.size === 0) this.#ranks.delete(before);
    if (rank > 0) this.#ranks.set(rank, (this.#ranks.get(rank) ?? new Set<Population>()).add(neighbours));
    // A rank changes by one, so a group that was alone at the top is still there.
    if (rank > this.#topRank || !this.#ranks.has(this.#topRank)) this.#topRank = rank;
  }

  #count(counts: Counts, { group }: Peer, amount: number): void {
    counts.add('', amount);
    if (group !== '') counts.add(group, amount);
  }

  #setKey(entry: Entry, key: string | undefined): void {
    if (entry.key !== undefined) this.#keys.add(entry.key, -1);
    if (key !== undefined) this.#keys.add(key, 1);
    entry.key = key;
  }

  #setBytes(entry: Entry, bytes: number): void {
    this.#unverifiedBytes += bytes - entry.bytes;
    entry.bytes = bytes;
    if (bytes > 0) this.#heavy.add(entry);
    else this.#heavy.delete(entry);
  }

  #age(nowMs: number): void {
    for (const entry of this.#young) {
      if (nowMs - entry.openedMs < NEWCOMER_MS) return;
      this.#young.delete(entry);
      entry.connection.young = false;
      if (entry.standing === 'new') this.#move(entry, 'unverified');
    }
  }

  #check(): void {
    if (this.#spare !== undefined) this.#shedExcess();
    for (const entry of this.#open.values()) {
      if (!entry.connection.countDown()) continue;
      if (entry.standing !== 'busy') this.#overdue.add(entry);
      else if (entry.connection.timeOut()) this.#refusals.timeout++;
    }
    this.#cancelCheck = this.clock.after(TIMEOUT_CHECK_MS, () => this.#check());
    if (this.#cancelClosing === undefined) this.#closeOverdue();
  }

  /**
   * A flood's connections expire together, and it opens each again at once. If they were closed faster than the new
   * ones are accepted, a legitimate client would wait behind thousands in the kernel's backlog.
   */
  #closeOverdue(): void {
    let left = this.#accepted ? 1 : TIMEOUTS_AT_A_TIME;
    this.#accepted = false;
    for (const entry of this.#overdue) {
      if (left === 0) break;
      left--;
      this.#overdue.delete(entry);
      if (entry.connection.timeOut()) this.#refusals.timeout++;
    }
    this.#cancelClosing =
      this.#overdue.size === 0 ? undefined : this.clock.after(TIMEOUTS_PAUSE_MS, () => this.#closeOverdue());
  }
}
