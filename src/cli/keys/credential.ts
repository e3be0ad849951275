/** Names the systemd credential that holds a pool's key (systemd.exec(5), LoadCredential=). */

export function credentialName(pool: string): string {
  return `ostraka-${pool}`;
}
