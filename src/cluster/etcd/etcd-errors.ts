/**
 * Turns the errors of gRPC and etcd into operating errors, and tells which of them prove that a request had no effect.
 */
import { crashOnBug } from '../../base/errors.js';
import { printable } from '../../base/printable.js';
import { ClusterError } from '../../frontend/s3/api/partition.js';
import { FULL_HINT } from '../api/key-value.js';

export const NO_MAJORITY = 'a node cannot reach a majority of the members of etcd';

/** A failed request to one endpoint. */
export class EtcdFailure extends ClusterError {
  /** etcd's or gRPC's own words. */
  reason = '';
  /** True if the request certainly had no effect, so that even a write may be sent again. */
  unsent = false;
}

/** One side has refused the other's certificate. Another member may still accept the connection. */
export class HandshakeFailure extends EtcdFailure {}

// gRPC's status codes are too coarse for these cases, so this file alone reads etcd's words.
const EXPIRED_TOKEN = /invalid auth token|revision of auth store is old|revision in header is old/;
const REFUSED_USER = /authentication failed|permission denied|user name is empty/;
const REFUSED_CERTIFICATE = /certificate|unknown ca\b|altnames/i;
const REFUSED_EARLY = /etcdserver: (no leader|too many requests)/;

export function isExpiredToken(failure: EtcdFailure): boolean {
  return EXPIRED_TOKEN.test(failure.reason);
}

/** etcd wants a user, and the request had no token. */
export function isMissingToken(failure: EtcdFailure): boolean {
  return failure.reason.includes('user name is empty');
}

export function isAuthenticationOff(failure: EtcdFailure): boolean {
  return failure.reason.includes('authentication is not enabled');
}

/** Returns the error for a failed TLS handshake with a member. */
export function refusedCertificate(url: string, reason: string): EtcdFailure {
  return new HandshakeFailure('EACCES', `the TLS handshake with etcd at ${url} failed: ${reason}`, {
    summary: 'a certificate for the connection to etcd is not valid',
    hint: 'Check the files of --etcd-ca, --etcd-cert and --etcd-key. A running node notices when they change.',
  });
}

function describe(url: string, reason: string): EtcdFailure {
  if (REFUSED_USER.test(reason) || EXPIRED_TOKEN.test(reason)) {
    return new EtcdFailure('EACCES', `etcd at ${url} refused access: ${reason}`, {
      summary: "etcd refuses a node's user or password",
      hint: 'Check --etcd-user and --etcd-password-file. The user needs to read and write the keys with the prefix /ostraka/.',
    });
  }
  if (REFUSED_CERTIFICATE.test(reason)) return refusedCertificate(url, reason);
  if (reason.includes('database space exceeded')) {
    return new EtcdFailure('ENOSPC', `etcd at ${url} has used up its quota (NOSPACE)`, {
      summary: 'etcd has used up its quota (NOSPACE), and refuses changes',
      hint: FULL_HINT,
    });
  }
  const summary = 'etcd has refused a request';
  if (reason.includes('has been compacted')) {
    return new EtcdFailure('ESTALE', `etcd at ${url} has discarded that part of its history`, { summary });
  }
  if (reason.includes('lease not found')) return new EtcdFailure('ESTALE', 'the lease in etcd has ended', { summary });
  if (reason.includes('corrupt cluster')) {
    return new EtcdFailure('EBADMSG', `etcd at ${url} has found that its members differ (CORRUPT)`, {
      summary: 'etcd has raised its CORRUPT alarm',
      hint: 'Replace the member that "etcdctl alarm list" names, and run "etcdctl alarm disarm".',
    });
  }
  if (/request is too large|too many operations|larger than max/.test(reason)) {
    return new EtcdFailure('EMSGSIZE', `etcd at ${url} refused a request: ${reason}`, {
      summary,
      hint: "Do not set etcd's --max-request-bytes or --max-txn-ops below their defaults.",
    });
  }
  if (/duplicate key|future revision|TTL is too large|key is not provided/i.test(reason)) {
    return new EtcdFailure('EINVAL', `etcd at ${url} refused a request: ${reason}`, { summary });
  }
  return new EtcdFailure('ENOTCONN', `${url}: ${reason}`, { summary: NO_MAJORITY });
}

/**
 * Converts an error of the member at `url` into an `EtcdFailure`.
 * @param thrown an error of gRPC, or the reason as text
 */
export function etcdFailure(url: string, thrown: unknown): EtcdFailure {
  if (thrown instanceof EtcdFailure) return thrown;
  crashOnBug(thrown);
  const details = (thrown as { details?: unknown } | null)?.details;
  let text: string;
  if (typeof details === 'string' && details !== '') text = details;
  else if (thrown instanceof Error) text = thrown.message;
  else text = String(thrown);
  const reason = printable(
    text
      .replace(/^No connection established\. Last error: (Error: )?/, '')
      .replace(/\.? Resolution note:.*$/s, '')
      .replace(/^Deadline exceeded.*/s, 'no answer in time')
      .trim(),
  );
  const failure = describe(url, reason);
  failure.reason = reason;
  failure.unsent = failure.code !== 'ENOTCONN' || REFUSED_EARLY.test(reason);
  return failure;
}
