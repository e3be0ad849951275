/** Parses the times in the headers and documents of Object Lock. */

const TIMESTAMP = /^(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:\.(\d+))?(?:Z|([-+])([01]\d|2[0-3]):?([0-5]\d))$/;
/** Clients cannot parse a later time. */
export const TIMESTAMP_MS_MAX = Date.UTC(10_000, 0, 1) - 1;

/** Parses a time in ISO 8601 with a zone, to the millisecond. */
export function parseTimestamp(text: string): number | undefined {
  const [, local, fraction = '', sign, hours = 0, minutes = 0] = TIMESTAMP.exec(text) ?? [];
  const localMs = local === undefined ? NaN : Date.parse(`${local}Z`);
  // `Date.parse` takes February 30 for a day in March.
  if (Number.isNaN(localMs) || new Date(localMs).toISOString().slice(0, 19) !== local) return undefined;
  const offsetMs = (sign === '-' ? -60_000 : 60_000) * (Number(hours) * 60 + Number(minutes));
  const ms = localMs + Number(fraction.padEnd(3, '0').slice(0, 3)) - offsetMs;
  return ms > TIMESTAMP_MS_MAX ? undefined : ms;
}
