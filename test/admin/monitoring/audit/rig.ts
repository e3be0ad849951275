/** Provides an audit log in a temporary directory, and searches it. */
import { mkdtemp, readdir, readFile, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { systemClock, type Clock } from '../../../../src/base/async/clock.js';
import { AuditLog } from '../../../../src/admin/monitoring/audit/audit-log.js';
import type { FoundLine } from '../../../../src/admin/monitoring/audit/filter.js';
import { AuditSearch, type SearchOptions } from '../../../../src/admin/monitoring/audit/search.js';
import { AUDIT_BYTES_MIN } from '../../../../src/pool/config/limits.js';
import type { EndedRequest } from '../../../../src/frontend/s3/api/audit.js';
import type { SignerIdentity } from '../../../../src/frontend/s3/api/caller.js';
import type { Teardown } from '../../../support/pool.js';
import { ControlAudit } from '../../../../src/admin/api/control-audit.js';

export const ALICE = { user: { name: 'alice' }, keyId: 'ALICEKEY' } as SignerIdentity;

/** Returns a successful GetObject of alice, with these changes. */
export function ended(changes: Partial<EndedRequest> = {}): EndedRequest {
  const request = {
    id: '1',
    address: '192.0.2.7',
    method: 'GET',
    bucket: 'photos',
    key: 'a/b',
    version: undefined,
    userAgent: 'test',
  };
  const outcome = { status: 200, error: undefined, complete: true, bytesIn: 0, bytesOut: 4096, durationMs: 1.2 };
  return { ...request, notes: { identity: ALICE, operation: 'GetObject' }, ...outcome, ...changes };
}

export async function allFound(search: AuditSearch): Promise<FoundLine[]> {
  const lines: FoundLine[] = [];
  for await (const batch of search.batches()) lines.push(...batch);
  return lines;
}

/** Returns the content of each file in a directory. */
export async function readAll(folder: string): Promise<Map<string, string>> {
  const names = (await readdir(folder)).sort();
  return new Map(
    await Promise.all(names.map(async (name) => [name, await readFile(join(folder, name), 'utf8')] as const)),
  );
}

export class AuditRig {
  sizeBytes = AUDIT_BYTES_MIN;
  readonly logs: string[] = [];
  readonly keys = new Set<string>();
  readonly log: AuditLog;
  readonly control: ControlAudit;

  private constructor(
    readonly folder: string,
    clock: Clock,
  ) {
    this.log = new AuditLog({
      folder,
      clock,
      log: (_, message) => this.logs.push(message),
      sizeBytes: () => this.sizeBytes,
      userOfKey: (id) => (this.keys.has(id) ? 'alice' : undefined),
    });
    this.control = new ControlAudit(this.log.admin);
  }

  static async open(t: Teardown, clock: Clock = systemClock): Promise<AuditRig> {
    const root = await mkdtemp(join(tmpdir(), 'ostraka-audit-'));
    const rig = new AuditRig(join(root, 'p.audit'), clock);
    t.teardown(async () => {
      await rig.log.close();
      await rm(root, { recursive: true });
    });
    return rig;
  }

  /** Writes the queued lines, and searches. */
  async find(options: SearchOptions = {}): Promise<FoundLine[]> {
    await this.log.close();
    return allFound(new AuditSearch(this.folder, options, systemClock));
  }

  async text(): Promise<string> {
    await this.log.close();
    return [...(await readAll(this.folder)).values()].join('');
  }
}
