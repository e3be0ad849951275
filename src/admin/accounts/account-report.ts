/** Users, groups, roles, policies and access keys, as `--json` prints them. The field names are stable. Times are seconds since 1970. */

/** An access key without its secret. */
export interface KeyReport {
  readonly access_key: string;
  readonly user: string;
  /** The policy "admin" is attached to the user, or to one of the user's groups. */
  readonly admin: boolean;
  readonly uid: number;
  readonly gid: number;
  readonly created_at: number;
  readonly expires_at: number | null;
  /** Only an active key is accepted. */
  readonly state: 'active' | 'disabled' | 'expired' | 'user-disabled';
}

export interface NewKeyReport extends KeyReport {
  readonly secret_key: string;
  /** Those of the user. */
  readonly policies: readonly string[];
  readonly groups: readonly string[];
}

export interface RotationReport extends NewKeyReport {
  readonly old_key: KeyReport;
}

/** The groups and policies that a user, group or role refers to although they do not exist. Its requests are refused if there are any. */
export interface MissingReport {
  readonly missing_groups: readonly string[];
  readonly missing_policies: readonly string[];
}

export interface UserReport extends MissingReport {
  readonly user: string;
  readonly arn: string;
  readonly disabled: boolean;
  readonly uid: number;
  readonly gid: number;
  readonly policies: readonly string[];
  readonly groups: readonly string[];
}

export interface UserDetails extends UserReport {
  readonly keys: readonly KeyReport[];
  /** The roles that trust the user, or one of the user's groups. */
  readonly roles: readonly string[];
  /** The buckets that the user owns. */
  readonly buckets: readonly string[];
}

export interface GroupReport extends MissingReport {
  readonly group: string;
  readonly policies: readonly string[];
  readonly member_count: number;
}

export interface GroupDetails extends GroupReport {
  readonly members: readonly string[];
  /** The roles that trust the group. */
  readonly roles: readonly string[];
}

export interface RoleReport extends MissingReport {
  readonly role: string;
  readonly arn: string;
  readonly policies: readonly string[];
  readonly trusted_users: readonly string[];
  readonly trusted_groups: readonly string[];
  readonly max_session_seconds: number;
  readonly created_at: number;
}

export interface PolicyReport {
  readonly policy: string;
  readonly built_in: boolean;
  /** The number of users, groups and roles that it is attached to. */
  readonly attachment_count: number;
}

export interface Holders {
  readonly users: readonly string[];
  readonly groups: readonly string[];
  readonly roles: readonly string[];
}

export interface PolicyDetails extends PolicyReport, Holders {
  /** The JSON text. */
  readonly document: string;
}

export interface AttachmentReport extends Holders {
  readonly policies: readonly string[];
}
