/** Formats the values that several responses contain. */
import type { Time } from '../../../base/async/clock.js';
import { element, group } from '../protocol/xml.js';

/** The last time of ext4, in the year 2446. Clients fail near the year 10000, depending on their time zone. */
const SECONDS_MAX = 15_032_385_535;

/** Returns the time that clients see. The mount can give a file a time that they cannot parse. */
export function shownSeconds({ seconds }: Pick<Time, 'seconds'>): number {
  return Math.min(Math.max(seconds, 0), SECONDS_MAX);
}

/** Neighbours in a listing often have the same time, and formatting it is most of an entry's cost. */
function keepingLast(format: (date: Date) => string): (time: Pick<Time, 'seconds'>) => string {
  let last = { seconds: NaN, text: '' };
  return (time) => {
    if (time.seconds !== last.seconds) {
      last = { seconds: time.seconds, text: format(new Date(shownSeconds(time) * 1000)) };
    }
    return last.text;
  };
}

/**
 * Formats a time for an XML document. It has whole seconds too, so that a listing agrees with the Last-Modified header.
 */
export const xmlTime = keepingLast((date) => date.toISOString());
/** Formats a time for an HTTP header. */
export const httpTime = keepingLast((date) => date.toUTCString());

/** Formats a time for an XML document, with milliseconds. Clients such as rclone order and name versions by them. */
export function preciseXmlTime(time: Time): string {
  return new Date(shownSeconds(time) * 1000 + Math.floor(time.nanoseconds / 1e6)).toISOString();
}

export const quoteEtag = (etag: string): string => `"${etag}"`;

/** Removes the quotes from an ETag. Clients send ETags with and without them. */
export const unquoted = (etag: string): string => etag.trim().replace(/^"(.*)"$/, '$1');

/** Returns the element `name` that describes a user. A user's name serves as the id too. */
export function userXml(name: string, user: string): string {
  return group(name, element('ID', user), element('DisplayName', user));
}

/** Percent-encodes a key, except for its slashes. */
export function urlEncoded(key: string): string {
  return /^[\w./-]*$/.test(key) ? key : encodeURIComponent(key).replaceAll('%2F', '/');
}
