/** A provider for the tests that only store one. */
import type { Provider } from '../../../../src/engine/namespace/api/accounts.js';

const secrets = { clientSecret: 'c', tokenSecret: 't' };

export const PROVIDER: Provider = {
  name: 'corp',
  settings: {
    issuer: 'https://login.example',
    clientId: 'ostraka',
    label: 'Corp',
    audiences: ['a'],
    scopes: ['openid'],
    nameClaim: 'name',
    groupsClaim: 'groups',
    policyClaim: '',
    groupMap: [],
    adminGroups: ['admins'],
    ca: '',
    allowHttp: false,
    console: true,
    clientAuth: 'basic',
    uid: 1,
    gid: 2,
  },
  sealed: secrets,
  secrets,
};
