/** The logger type that every layer uses. The daemon supplies the implementation. */

export type LogLevel = 'info' | 'warn' | 'error';

/** Writes one line to the operator's log. `detail` becomes the structured fields of that line. */
export type Log = (level: LogLevel, message: string, detail?: Readonly<Record<string, unknown>>) => void;
