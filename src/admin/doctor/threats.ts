/** Names the ways to lose files. The console shares this file, so it needs nothing of Node. */

/** The ways to lose files, with their headings, in the order in which they are shown. */
export const THREATS = {
  disk: 'A disk fails',
  deletion: 'Files are deleted by mistake',
  ransomware: 'Ransomware or an intruder',
  fire: 'Fire or theft',
  key: 'A key is lost',
  silence: 'Nobody hears of a fault',
} as const;
export type Threat = keyof typeof THREATS;
