/** Handles the requests of `ostraka key`. */
import { systemRandom } from '../../base/async/clock.js';
import { looksLikeNumber } from '../../base/data/ids.js';
import { keyWithId, userNamed } from '../../namespace/accounts/references.js';
import type { AccessKey, AccountEdit, Accounts } from '../../namespace/api/accounts.js';
import type { AccountRequest } from './account-protocol.js';
import type { KeyReport, NewKeyReport, RotationReport } from './account-report.js';
import { pageOf } from '../../monitoring/api/server-report.js';
import { keyReport } from './reports.js';
import { changeUser } from './users.js';

/** The sizes of Amazon's keys, which some clients check. The secret has 200 random bits. */
const KEY_ID_CHARACTERS = 20;
const SECRET_CHARACTERS = 40;
/** These need no quoting in a shell or a URL. Their number divides 256, so each is equally likely. */
const KEY_ALPHABET = 'ABCDEFGHIJKLMNOPQRSTUVWXYZ234567';

export function handleKeyRequest(accounts: Accounts, nowSeconds: number, request: AccountRequest<`key-${string}`>): unknown {
  switch (request.verb) {
    case 'key-create':
      return accounts.edit((edit) => createKey(edit, changeUser(edit, request.user, request).name, request.expires));
    case 'key-list': {
      const { items, next } = pageOf(accounts.accessKeys(), ({ id }) => id, request.after);
      return { items: items.map((key) => keyReport({ view: accounts, nowSeconds }, key)), next };
    }
    case 'key-set':
      return accounts.edit((edit) => report(edit, edit.changeKey(request.id, { disabled: request.disabled })));
    case 'key-delete':
      return accounts.edit((edit) => report(edit, edit.deleteKey(request.id)));
    case 'key-rotate':
      return accounts.edit((edit) => rotateKey(edit, request));
  }
}

const report = (view: AccountEdit, key: AccessKey): KeyReport => keyReport({ view, nowSeconds: view.nowSeconds }, key);

function randomText(characters: number): string {
  const text = Array.from(systemRandom.bytes(characters), (byte) => KEY_ALPHABET[byte % KEY_ALPHABET.length]).join('');
  return looksLikeNumber(text) ? randomText(characters) : text;
}

function createKey(edit: AccountEdit, user: string, expiresSeconds: number | undefined): NewKeyReport {
  const key = edit.addKey({ id: randomText(KEY_ID_CHARACTERS), secret: randomText(SECRET_CHARACTERS), user, expiresSeconds });
  const { policies, groups } = userNamed(edit, user);
  return { ...report(edit, key), secret_key: key.secret, policies, groups };
}

/** The old key never stays valid for longer than it would have. */
function rotateKey(edit: AccountEdit, { id, graceSeconds, expires }: AccountRequest<'key-rotate'>): RotationReport {
  const { user, expiresSeconds = Infinity } = keyWithId(edit, id);
  const old = edit.changeKey(id, { expiresSeconds: Math.min(expiresSeconds, edit.nowSeconds + graceSeconds) });
  return { ...createKey(edit, user, expires), old_key: report(edit, old) };
}
