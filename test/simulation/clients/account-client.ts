/**
 * Simulates an operator who changes users, groups, roles, policies, keys and providers. An acknowledged change, and so
 * every revocation, must survive every crash. A change that failed or got no answer may or may not have taken effect,
 * but never in part.
 */
import { must } from '../../../src/base/assert.js';
import type { Random } from '../../../src/base/async/clock.js';
import type { AccountEdit, Accounts, AccountView } from '../../../src/engine/namespace/api/accounts.js';
import { PROVIDER } from '../../frontend/s3/sso/provider-row.js';
import { expect } from '../violation.js';
import { Session } from './session.js';

const USERS = ['ann', 'ben'];
const GROUP = 'staff';
const ROLE = 'reader';
const POLICY = 'limits';

/** The model is a set of facts, such as "key K1 ann" or "disabled K1". */
type Facts = ReadonlySet<string>;

interface Change {
  readonly name: string;
  readonly make: (edit: AccountEdit) => unknown;
  readonly adds?: readonly string[];
  /** It removes the facts that contain one of these words, or that equal one of these texts. */
  readonly removes?: readonly string[];
}

function factsOf(view: AccountView): string[] {
  return [
    ...view
      .users()
      .flatMap(({ name, disabled, groups, policies }) => [
        `user ${name}`,
        ...(disabled ? [`disabled ${name}`] : []),
        ...[...groups, ...policies].map((other) => `has ${name} ${other}`),
      ]),
    ...view
      .accessKeys()
      .flatMap(({ id, user, disabled }) => [`key ${id} ${user}`, ...(disabled ? [`disabled ${id} ${user}`] : [])]),
    ...view.accessKeys().flatMap(({ id, secret }) => (secret === 's' ? [] : [`lost-secret ${id}`])),
    ...view.roles().flatMap(({ trustedUsers }) => trustedUsers.map((user) => `trusts ${user}`)),
    ...view.policies().map(({ document }) => `document ${document}`),
    ...view.providers().map(({ settings }) => `provider ${settings.clientId}`),
    ...view
      .roles()
      .flatMap(({ name }) => view.trustPolicy(name) ?? [])
      .map(({ document }) => `federates ${document}`),
  ];
}

const textOf = (facts: Iterable<string>): string => [...facts].sort().join(', ');

function after(facts: Facts, { adds = [], removes = [] }: Change): Facts {
  return new Set([
    ...[...facts].filter((fact) => ![fact, ...fact.split(' ')].some((word) => removes.includes(word))),
    ...adds,
  ]);
}

function providerChange(facts: Facts, id: string): Change {
  if ([...facts].some((fact) => fact.startsWith('provider '))) {
    const make = (edit: AccountEdit): unknown => [
      edit.deleteProvider(PROVIDER.name),
      edit.setTrustPolicy(ROLE, undefined),
    ];
    return { name: 'remove provider', make, removes: ['provider', 'federates'] };
  }
  const provider = { ...PROVIDER, settings: { ...PROVIDER.settings, clientId: `for-${id}` } };
  const make = (edit: AccountEdit): unknown => [edit.putProvider(provider), edit.setTrustPolicy(ROLE, `for-${id}`)];
  return { name: 'add provider', make, adds: [`provider for-${id}`, `federates for-${id}`] };
}

export class AccountClient extends Session {
  /** The state that was last acknowledged, followed by those of the later changes. */
  #possible: Facts[] = [new Set(['document 0'])];
  #serial = 0;

  get #accounts(): Accounts {
    return this.namespace.objects.accounts;
  }

  override async enter(): Promise<void> {
    await this.#accounts.edit((edit) => {
      edit.putPolicy({ name: POLICY, document: '0' });
      edit.putGroup({ name: GROUP, policies: [POLICY] });
      edit.putRole({
        name: ROLE,
        policies: [POLICY],
        trustedUsers: [],
        trustedGroups: [GROUP],
        sessionSecondsMax: 3600,
      });
    });
  }

  /** Starts a random change. */
  start(random: Random): void {
    const facts = this.#present();
    const change = must(
      this.pick(random, this.#changes(facts, must(this.pick(random, USERS), 'there are users'))),
      'there are changes',
    );
    this.begin(this.#run(change, after(facts, change)));
  }

  async #run({ name, make }: Change, expected: Facts): Promise<void> {
    this.#possible.push(expected);
    const { error } = await this.call(() => this.#accounts.edit(make));
    if (error !== undefined) return this.excuse(error, `accounts:${name}`);
    this.world.count(`accounts: ${name}`);
    this.#possible = [expected];
    this.#present();
  }

  #changes(facts: Facts, user: string): Change[] {
    this.#serial++;
    const id = `KEY${this.#serial}`;
    const addKey = (edit: AccountEdit): unknown => edit.addKey({ id, secret: 's', user });
    const adds = [`key ${id} ${user}`];
    if (!facts.has(`user ${user}`)) {
      const row = { name: user, uid: 1, gid: 1, policies: [POLICY], groups: [GROUP], disabled: false };
      const make = (edit: AccountEdit): void => {
        const role = must(edit.role(ROLE), 'the role was acknowledged');
        edit.putUser(row, true);
        edit.putRole({ ...role, trustedUsers: [...role.trustedUsers, user] });
        addKey(edit);
      };
      return [
        {
          name: 'create user',
          make,
          adds: [...adds, `user ${user}`, `has ${user} ${POLICY}`, `has ${user} ${GROUP}`, `trusts ${user}`],
        },
      ];
    }
    const set = (fields: object) => (edit: AccountEdit) =>
      edit.putUser({ ...must(edit.user(user), 'the user exists'), ...fields });
    const [, old] = [...facts].find((fact) => fact.startsWith('key ') && fact.endsWith(user))?.split(' ') ?? [];
    const onKey: Change[] =
      old === undefined
        ? [{ name: 'create key', make: addKey, adds }]
        : [
            { name: 'delete key', make: (edit) => edit.deleteKey(old), removes: [old] },
            {
              name: 'disable key',
              make: (edit) => edit.changeKey(old, { disabled: true }),
              adds: [`disabled ${old} ${user}`],
            },
            { name: 'replace key', make: (edit) => [edit.deleteKey(old), addKey(edit)], removes: [old], adds },
          ];
    return [
      ...onKey,
      providerChange(facts, id),
      { name: 'delete user', make: (edit) => edit.deleteUser(user), removes: [user] },
      facts.has(`disabled ${user}`)
        ? { name: 'enable user', make: set({ disabled: false }), removes: [`disabled ${user}`] }
        : { name: 'disable user', make: set({ disabled: true }), adds: [`disabled ${user}`] },
      {
        name: 'detach',
        make: set({ policies: [], groups: [] }),
        removes: [`has ${user} ${POLICY}`, `has ${user} ${GROUP}`],
      },
      {
        name: 'replace policy',
        make: (edit) => edit.putPolicy({ name: POLICY, document: id }),
        removes: ['document'],
        adds: [`document ${id}`],
      },
    ];
  }

  /** Returns the state of the model that the pool is in. */
  #present(): Facts {
    const text = textOf(factsOf(this.#accounts));
    const found = this.#possible.find((facts) => textOf(facts) === text);
    const acknowledged = textOf(this.#possible[0] ?? []);
    expect(
      found !== undefined,
      'I4 prefix',
      `${this.name}: the pool has "${text}", but "${acknowledged}" was acknowledged`,
    );
    return found;
  }

  async compare(): Promise<void> {
    this.#present();
  }

  async removeAll(): Promise<void> {
    await this.must(() =>
      this.#accounts.edit((edit) => {
        for (const { name } of edit.users()) edit.deleteUser(name);
        for (const { name } of edit.providers()) edit.deleteProvider(name);
        edit.deleteRole(ROLE);
        edit.deleteGroup(GROUP);
        edit.deletePolicy(POLICY);
      }),
    );
  }
}
