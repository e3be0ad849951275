/** The names that a backup may have. The console imports this file, so it needs nothing of Node. */

/** The name becomes part of a key and of the names of snapshots. */
export const BACKUP_NAME = /^[A-Za-z\d][\w.-]{0,63}$/;
export const BACKUP_NAME_RULE =
  'Begin with a letter or a digit, and use at most 64 of those, dots, dashes and underscores.';
