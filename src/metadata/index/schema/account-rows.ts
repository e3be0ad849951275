/** The rows of users, groups, roles, stored policies and access keys. Each is keyed by its name, which is ASCII. */
import { type ByteReader, ByteWriter, DecodeError } from '../../../base/data/bytes.js';
import type { Row } from '../api/index-store.js';
import { KeyReader, startKey } from '../kv/keys.js';
import { TABLES } from './tables.js';
import { decodeRow } from './values.js';

const VERSION = 1;
/** Users and access keys of version 1 have no policies and no state. */
const VERSION_WITH_STATE = 2;
/** Only an access key that has a policy is written in this version. */
const VERSION_WITH_POLICY = 3;
const writer = new ByteWriter(256);

export interface UserRow {
  readonly name: string;
  readonly uid: number;
  readonly gid: number;
  /** The names of built-in or stored policies. */
  readonly policies: readonly string[];
  readonly groups: readonly string[];
  readonly disabled: boolean;
}

/** Reserves the name of a deleted user, which ACLs and bucket policies may still contain. */
export interface DeletedUserRow {
  readonly name: string;
}

export interface GroupRow {
  readonly name: string;
  readonly policies: readonly string[];
}

export interface RoleRow {
  readonly name: string;
  /**
   * The role's id. It is random, so that a new role does not accept the session tokens of a deleted one with the same
   * name.
   */
  readonly id: string;
  readonly policies: readonly string[];
  /** The users who may assume the role. So may the members of the groups below. */
  readonly trustedUsers: readonly string[];
  readonly trustedGroups: readonly string[];
  readonly sessionSecondsMax: number;
  readonly createdSeconds: number;
}

export interface PolicyRow {
  readonly name: string;
  /** The JSON text, as the operator gave it. */
  readonly document: string;
}

export interface AccessKeyRow {
  readonly id: string;
  /** Signature Version 4 needs the secret itself, so a hash of it would not do. */
  readonly secret: string;
  readonly user: string;
  readonly createdSeconds: number;
  readonly disabled: boolean;
  /** The key is refused from this time on, in seconds since 1970. */
  readonly expiresSeconds: number | undefined;
  /** Authenticates the key's session tokens, and never leaves the server. It is empty in rows of version 1. */
  readonly tokenSecret: string;
  /** The document of a policy that must allow each request too. It needs the feature `key-policies`. */
  readonly policy?: string | undefined;
}

export const userKey = (name: string): Buffer => startKey(TABLES.user).restText(name).end();
export const deletedUserKey = (name: string): Buffer => startKey(TABLES.deletedUser).restText(name).end();
export const groupKey = (name: string): Buffer => startKey(TABLES.group).restText(name).end();
export const roleKey = (name: string): Buffer => startKey(TABLES.role).restText(name).end();
export const policyKey = (name: string): Buffer => startKey(TABLES.policy).restText(name).end();
export const accessKeyKey = (id: string): Buffer => startKey(TABLES.accessKey).restText(id).end();
/** Returns the name in any of these keys. */
export const parseAccountKey = (key: Uint8Array): string => new KeyReader(key).restText();

function putNames(...lists: (readonly string[])[]): ByteWriter {
  for (const names of lists) {
    writer.varint(names.length);
    for (const name of names) writer.text(name);
  }
  return writer;
}

function getNames(reader: ByteReader): string[] {
  const names = [];
  for (let left = reader.varint(); left > 0; left--) names.push(reader.text());
  return names;
}

function getBoolean(reader: ByteReader): boolean {
  const byte = reader.u8();
  if (byte > 1) throw new DecodeError(`a flag has the value ${byte}`);
  return byte === 1;
}

export function encodeUser({ disabled, uid, gid, policies, groups }: UserRow): Buffer {
  writer.reset().u8(VERSION_WITH_STATE).u8(Number(disabled)).varint(uid).varint(gid);
  return putNames(policies, groups).copy();
}

/** @throws DecodeError */
export function decodeUser({ key, value }: Row): UserRow {
  const name = parseAccountKey(key);
  if (value[0] === VERSION) {
    return decodeRow(value, 'user', (reader) => {
      const policies = [getBoolean(reader) ? 'admin' : 'own-buckets'];
      return { name, disabled: false, uid: reader.varint(), gid: reader.varint(), policies, groups: [] };
    });
  }
  const read = (reader: ByteReader): UserRow => {
    const head = { name, disabled: getBoolean(reader), uid: reader.varint(), gid: reader.varint() };
    return { ...head, policies: getNames(reader), groups: getNames(reader) };
  };
  return decodeRow(value, 'user', read, VERSION_WITH_STATE);
}

export const encodeDeletedUser = (): Buffer => writer.reset().u8(VERSION).copy();

/** @throws DecodeError */
export function decodeDeletedUser({ key, value }: Row): DeletedUserRow {
  return decodeRow(value, 'deleted user', () => ({ name: parseAccountKey(key) }));
}

export function encodeGroup({ policies }: GroupRow): Buffer {
  writer.reset().u8(VERSION);
  return putNames(policies).copy();
}

/** @throws DecodeError */
export function decodeGroup({ key, value }: Row): GroupRow {
  return decodeRow(value, 'group', (reader) => ({ name: parseAccountKey(key), policies: getNames(reader) }));
}

export function encodeRole({
  id,
  createdSeconds,
  sessionSecondsMax,
  policies,
  trustedUsers,
  trustedGroups,
}: RoleRow): Buffer {
  writer.reset().u8(VERSION).text(id).varint(createdSeconds).varint(sessionSecondsMax);
  return putNames(policies, trustedUsers, trustedGroups).copy();
}

/** @throws DecodeError */
export function decodeRole({ key, value }: Row): RoleRow {
  return decodeRow(value, 'role', (reader) => {
    const head = {
      name: parseAccountKey(key),
      id: reader.text(),
      createdSeconds: reader.varint(),
      sessionSecondsMax: reader.varint(),
    };
    return { ...head, policies: getNames(reader), trustedUsers: getNames(reader), trustedGroups: getNames(reader) };
  });
}

export const encodePolicy = ({ document }: PolicyRow): Buffer => writer.reset().u8(VERSION).text(document).copy();

/** @throws DecodeError */
export function decodePolicy({ key, value }: Row): PolicyRow {
  return decodeRow(value, 'policy', (reader) => ({ name: parseAccountKey(key), document: reader.text() }));
}

export function encodeAccessKey({
  secret,
  user,
  createdSeconds,
  disabled,
  expiresSeconds,
  tokenSecret,
  policy,
}: AccessKeyRow): Buffer {
  writer.reset().u8(policy === undefined ? VERSION_WITH_STATE : VERSION_WITH_POLICY);
  writer.text(secret).text(user).varint(createdSeconds).u8(Number(disabled));
  writer.varint(expiresSeconds === undefined ? 0 : expiresSeconds + 1);
  writer.text(tokenSecret);
  return (policy === undefined ? writer : writer.text(policy)).copy();
}

/** @throws DecodeError */
export function decodeAccessKey({ key, value }: Row): AccessKeyRow {
  const id = parseAccountKey(key);
  const getHead = (reader: ByteReader): Pick<AccessKeyRow, 'id' | 'secret' | 'user' | 'createdSeconds'> => ({
    id,
    secret: reader.text(),
    user: reader.text(),
    createdSeconds: reader.varint(),
  });
  if (value[0] === VERSION) {
    return decodeRow(value, 'access key', (reader) => ({
      ...getHead(reader),
      disabled: false,
      expiresSeconds: undefined,
      tokenSecret: '',
    }));
  }
  const hasPolicy = value[0] === VERSION_WITH_POLICY;
  const read = (reader: ByteReader): AccessKeyRow => {
    const head = { ...getHead(reader), disabled: getBoolean(reader) };
    const expiry = reader.varint();
    const row = { ...head, expiresSeconds: expiry === 0 ? undefined : expiry - 1, tokenSecret: reader.text() };
    return hasPolicy ? { ...row, policy: reader.text() } : row;
  };
  return decodeRow(value, 'access key', read, hasPolicy ? VERSION_WITH_POLICY : VERSION_WITH_STATE);
}
