/** Shares a directory with the guide's configuration, and stores family/thesis in it as an ordinary user. */
import { appendFile } from 'node:fs/promises';
import type { Test } from 'tap';
import { codeBlocks } from '../../support/code-blocks.js';
import { eventually, PASSWORD, type Server } from './server.js';

export async function shareWithSamba(t: Test, server: Server): Promise<void> {
  const [shares = ''] = await codeBlocks('docs/guides/sharing.md', 'Samba', 'ini');
  await appendFile(server.container.file('/etc/samba/smb.conf'), shares.replaceAll('/srv/photos', '/srv/nas'));
  await server.shell(`
    useradd ann
    install -d -o ann /srv/nas/family
    printf '%s\\n' ${PASSWORD} ${PASSWORD} | smbpasswd -s -a ann
    systemctl restart smbd`);
  const client = `smbclient //127.0.0.1/family --timeout 600 -U ann%${PASSWORD}`;
  await eventually('Samba answers', () => server.shell(`${client} -c ls`).then(() => true));
  await server.shell(`
    ${client} -c 'put /usr/bin/perl draft; rename draft thesis; get thesis fetched'
    cmp /usr/bin/perl fetched`);
  t.equal(await server.shell('stat -c %U /srv/nas/family/thesis'), 'ann');
}
