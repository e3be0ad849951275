/** Divides the sections of a file into the entries that the daemon compares with the pool. */
import { EXISTS, type FileContents, type ConfigEntry, type Subject } from '../../../admin/apply/entries.js';
import { findSetting } from '../../../pool/config/settings.js';
import { PERIODS } from '../../../pool/jobs/snapshot-schedule.js';
import type { Config, Sections, WantedBucket, WantedUser } from './config-file.js';
import type { Located } from './yaml-file.js';

class EntryList {
  readonly entries: ConfigEntry[] = [];

  add({ kind, name }: Subject, field: string, given: Located<unknown> | undefined, item?: string): void {
    if (given !== undefined) this.entries.push({ kind, name, field, item, line: given.line, value: given.value });
  }

  addSubject(subject: Subject, line: number): void {
    this.add(subject, EXISTS, { line, value: true });
  }

  addList(subject: Subject, list: 'policies' | 'groups', given: WantedUser['policies']): void {
    if (given === undefined) return;
    const field = list === 'policies' ? 'policy' : 'group';
    for (const [item, line] of given.value) this.add(subject, field, { line, value: true }, item);
    this.add(subject, list, { line: given.line, value: [...given.value.keys()].sort() });
  }

  addQuota(subject: Subject, quota: WantedUser['quota']): void {
    this.add(subject, 'quota bytes', quota?.value.bytes);
    this.add(subject, 'quota inodes', quota?.value.inodes);
  }

  addUser(name: string, { line, value: user }: Located<WantedUser>): void {
    const subject = { kind: 'user', name } as const;
    this.addSubject(subject, line);
    this.addList(subject, 'groups', user.groups);
    this.addList(subject, 'policies', user.policies);
    for (const field of ['uid', 'gid', 'disabled'] as const) this.add(subject, field, user[field]);
    this.addQuota(subject, user.quota);
    for (const [id, { line: keyLine, value }] of user.keys?.value ?? []) {
      const key = { kind: 'key', name: id } as const;
      this.add(key, EXISTS, { line: keyLine, value: { secret: value.secret } });
      this.add(key, 'user', { line: keyLine, value: name });
      this.add(key, 'disabled', value.disabled);
    }
  }

  addBucket(name: string, { line, value: bucket }: Located<WantedBucket>): void {
    const subject = { kind: 'bucket', name } as const;
    const fields = [
      'owner',
      'versioning',
      'object-lock',
      'bypass',
      'retention',
      'compliance',
      'private',
      'policy',
    ] as const;
    this.addSubject(subject, line);
    for (const field of fields) this.add(subject, field, bucket[field]);
    this.addQuota(subject, bucket.quota);
    this.add(subject, 'rules', bucket.lifecycle && { line: bucket.lifecycle.line, value: [] });
    for (const [id, { line: ruleLine, value }] of bucket.lifecycle?.value ?? []) {
      if (value === undefined) continue;
      this.add(subject, 'rule', { line: ruleLine, value: value.rule }, id);
      this.add(subject, 'rule disabled', value.disabled, id);
    }
  }

  addSchedule(schedule: Sections['snapshots'], partition: string | undefined): void {
    const subject = { kind: 'snapshots', name: '' } as const;
    for (const field of [...PERIODS, 'max-history', 'min-free', 'keep-days'] as const) {
      this.add(subject, field.replace('-', '_'), schedule?.value[field], partition);
    }
  }
}

/**
 * Returns the entries of a file, as the daemon gets them.
 * @param partition the item of the entries for the settings and the schedule
 */
export function fileContents({ sections }: Config, partition: string | undefined): FileContents {
  const list = new EntryList();
  for (const [name, policy] of sections.policies?.value ?? []) {
    list.addSubject({ kind: 'policy', name }, policy.line);
    list.add({ kind: 'policy', name }, 'document', policy);
  }
  for (const [name, { line, value: group }] of sections.groups?.value ?? []) {
    list.addSubject({ kind: 'group', name }, line);
    list.addList({ kind: 'group', name }, 'policies', group.policies);
  }
  for (const [name, user] of sections.users?.value ?? []) list.addUser(name, user);
  for (const [name, bucket] of sections.buckets?.value ?? []) list.addBucket(name, bucket);
  for (const [name, setting] of sections.settings?.value ?? []) {
    list.add({ kind: 'setting', name: findSetting(name).key }, 'value', setting, partition);
  }
  list.addSchedule(sections.snapshots, partition);
  return { name: sections.name?.value ?? '', entries: list.entries };
}
