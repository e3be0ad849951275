/** The limits and intervals of a cluster's hosts, with the reasons for their values. */
import { MiB } from '../../../base/limits.js';

/** The fewest hosts of a cluster. With fewer, etcd survives no failure. */
export const HOSTS_MIN = 3;
/** etcd has five members from this many hosts on, and otherwise three. More would only slow its writes. */
export const MEMBERS_MAX = 5;
/** How often a host compares itself with the list of hosts. */
export const ROUND_MS = 1000;
/** A host counts as offline, and the lock of a killed command is free, after this time. */
export const HOST_LEASE_SECONDS = 10;
/** A host reports the use of its disks this often. Other changes are reported when it learns of them. */
export const USAGE_REPORT_MS = 60_000;
/** A port that has not answered within this time is taken for closed. It covers two lost packets. */
export const PORT_MS = 5000;
/** A command gives up after this time without progress. It covers a slow start of all services. */
export const STALLED_MS = 180_000;
export const POLL_MS = 500;
/** etcd 3.6 takes a snapshot after this many entries, so that a host can cause those that 3.7 needs. */
export const ETCD_SNAPSHOT_ENTRIES = 100;
/** The log of etcd is begun again at this size, and one older file is kept. */
export const ETCD_LOG_BYTES_MAX = 16 * MiB;
export const SCRUB_DAYS = 30;
