/** The requests on events and alerts, and their answers, whose field names are stable. docs/guides/monitoring.md has the kinds. */
import * as v from 'valibot';
import { integer } from '../../base/data/schemas.js';

/** A page of this many events fits into one control message. */
export const EVENT_PAGE_MAX = 200;

export const eventRequestSchemas = [
  /** Returns the events that follow the id `after`, or without it the newest ones. → EventPage */
  v.strictObject({ verb: v.literal('events'), after: v.optional(integer(0)), limit: v.optional(integer(1, EVENT_PAGE_MAX)) }),
  /** Sends a test message to one receiver, or to all. → AlertTest[] */
  v.strictObject({ verb: v.literal('alert-test'), id: v.optional(integer(1)) }),
] as const;

export type EventRequest = v.InferOutput<(typeof eventRequestSchemas)[number]>;

/** The least severe comes first. */
export const SEVERITIES = ['info', 'warning', 'critical'] as const;
export type Severity = (typeof SEVERITIES)[number];

export interface EventReport {
  /** Each event of a pool has a higher id than the one before it. */
  readonly id: number;
  /** Seconds since 1970. */
  readonly time: number;
  /** Such as "disk-offline". Later versions may add kinds. */
  readonly kind: string;
  readonly severity: Severity;
  /** One or more whole sentences. */
  readonly message: string;
  /** The pool's health at that time. */
  readonly health: string;
  /** The number of the disk that the event concerns. */
  readonly disk: number | null;
  /** If the event ends a trouble: the id and severity of the event that reported it. */
  readonly resolves: { readonly id: number; readonly severity: Severity } | null;
}

export interface EventPage {
  /** The oldest comes first. */
  readonly items: readonly EventReport[];
}

export interface AlertTest {
  /** The receiver's id. */
  readonly id: number;
  readonly receiver: string;
  /** Null if the receiver accepted the message. */
  readonly error: string | null;
}
