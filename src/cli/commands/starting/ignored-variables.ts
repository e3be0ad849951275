/** Names the variables that were meant for `ostraka server` or for MinIO, and have no effect (I20). */
import { FLAG_VARIABLES } from './server-flags.js';

/** Every command or daemon reads these, apart from the last. */
const OTHER_VARIABLES = [
  'OSTRAKA_CONFIG_DIR',
  'OSTRAKA_STATE_DIR',
  'OSTRAKA_RUN_DIR',
  'OSTRAKA_MEMORY',
  'OSTRAKA_TOKEN',
  'MINIO_BROWSER',
];

/** The first match counts. Obeying an address or a region would move a server that has so far run without it. */
const REMEDIES: readonly (readonly [RegExp, string])[] = [
  [/^MINIO_(ROOT_|ACCESS_KEY|SECRET_KEY)/, 'The root user is that of OSTRAKA_ROOT_USER and OSTRAKA_ROOT_PASSWORD.'],
  [/^MINIO_API_ROOT_ACCESS$/, 'The root key works until you run "ostraka key disable".'],
  [/^MINIO_KMS_/, 'The data is encrypted only if the pool was created with --key-file.'],
  [/^MINIO_ADDRESS$/, 'Use OSTRAKA_LISTEN.'],
  [/^MINIO_CONSOLE_ADDRESS$/, 'Use OSTRAKA_CONSOLE.'],
  [/^MINIO_(SITE_REGION|REGION|REGION_NAME)$/, 'Use OSTRAKA_REGION.'],
  [/^MINIO_DOMAIN$/, 'Use OSTRAKA_DOMAIN.'],
  [/^MINIO_BROWSER_REDIRECT_URL$/, 'Use OSTRAKA_CONSOLE_DOMAIN.'],
  [/^MINIO_DEFAULT_BUCKETS$/, 'Use OSTRAKA_BUCKET.'],
  [/^MINIO_API_REQUESTS_/, 'Use OSTRAKA_LIMIT.'],
  [/^MINIO_API_CORS_/, 'Give the buckets CORS rules.'],
  [/^MINIO_(VOLUMES|OPTS)$/, 'Only the directories and options on the command line count.'],
  [/^MINIO_STORAGE_CLASS_/, 'See --code and "ostraka class".'],
  [/^MINIO_COMPRESS/, 'See "ostraka settings".'],
  [/^MINIO_IDENTITY_OPENID_/, 'See "ostraka sso".'],
  [/^MINIO_NOTIFY_/, 'See "ostraka target".'],
  [/^MINIO_AUDIT_/, 'See "ostraka audit".'],
  [/^MINIO_PROMETHEUS_/, 'See "ostraka console token".'],
];

/**
 * Returns warnings, which contain no values.
 * @param used the variables from which credentials were taken
 */
export function ignoredVariables(env: NodeJS.ProcessEnv, used: readonly string[]): string[] {
  const known = new Set([...FLAG_VARIABLES, ...OTHER_VARIABLES, ...used]);
  const ignored = Object.keys(env).filter(
    (name) => /^(MINIO|OSTRAKA)_/i.test(name) && !known.has(name) && env[name] !== '',
  );
  return ignored.sort().map((name) => {
    const remedy = REMEDIES.find(([pattern]) => pattern.test(name))?.[1] ?? 'The server has no such variable.';
    return `${name} is ignored. ${remedy}`;
  });
}
