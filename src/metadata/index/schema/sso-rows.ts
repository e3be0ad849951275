/** The rows of single sign-on: OpenID Connect providers, and the trust policies of roles. Each is keyed by its name. */
import * as v from 'valibot';
import { ByteWriter } from '../../../base/data/bytes.js';
import { count, flag, text, texts, type Infer } from '../../../base/data/schemas.js';
import type { Row } from '../api/index-store.js';
import { startKey } from '../kv/keys.js';
import { parseAccountKey } from './account-rows.js';
import { TABLES } from './tables.js';
import { decodeRow, readJsonField } from './values.js';

const VERSION = 1;
const writer = new ByteWriter(256);

/** The operations in admin/sso/ describe these fields. */
const settingsSchema = v.object({
  issuer: text,
  clientId: text,
  label: text,
  audiences: texts,
  scopes: texts,
  nameClaim: text,
  groupsClaim: text,
  policyClaim: text,
  groupMap: v.array(v.object({ value: text, group: text })),
  adminGroups: texts,
  ca: text,
  allowHttp: flag,
  console: flag,
  clientAuth: v.picklist(['basic', 'post']),
  uid: count,
  gid: count,
});

export type ProviderSettings = Infer<typeof settingsSchema>;

export interface ProviderRow {
  readonly name: string;
  readonly settings: ProviderSettings;
  /** The provider's secrets. Both are results of `StoredSecrets.seal`. */
  readonly sealed: { readonly clientSecret: string; readonly tokenSecret: string };
}

/**
 * The trust policy of a role. The row has the name of its role. A release that does not know this row can replace the
 * role, so the row also names the role's id.
 */
export interface TrustPolicyRow {
  readonly name: string;
  readonly roleId: string;
  readonly document: string;
}

export const providerKey = (name: string): Buffer => startKey(TABLES.provider).restText(name).end();
export const trustPolicyKey = (name: string): Buffer => startKey(TABLES.trustPolicy).restText(name).end();

export function encodeProvider({ settings, sealed }: ProviderRow): Buffer {
  return writer
    .reset()
    .u8(VERSION)
    .text(JSON.stringify(settings))
    .text(sealed.clientSecret)
    .text(sealed.tokenSecret)
    .copy();
}

/** @throws DecodeError */
export function decodeProvider({ key, value }: Row): ProviderRow {
  return decodeRow(value, 'provider', (reader) => {
    const settings = readJsonField(reader, 'provider', settingsSchema);
    return {
      name: parseAccountKey(key),
      settings,
      sealed: { clientSecret: reader.text(), tokenSecret: reader.text() },
    };
  });
}

export const encodeTrustPolicy = ({ roleId, document }: TrustPolicyRow): Buffer =>
  writer.reset().u8(VERSION).text(roleId).text(document).copy();

/** @throws DecodeError */
export function decodeTrustPolicy({ key, value }: Row): TrustPolicyRow {
  return decodeRow(value, 'trust policy', (reader) => ({
    name: parseAccountKey(key),
    roleId: reader.text(),
    document: reader.text(),
  }));
}
