// ioredis with both versions of TLS and a user. Arguments: port, CA, certificate, key.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';

const { Redis } = createRequire(process.env.MODULES)('ioredis');
const [port, ...files] = process.argv.slice(2);
const [ca, cert, key] = files.map((file) => readFileSync(file));

for (const maxVersion of ['TLSv1.2', 'TLSv1.3']) {
  const client = new Redis({
    host: '127.0.0.1',
    port: Number(port),
    username: 'app',
    password: 'secret',
    tls: { ca, cert, key, maxVersion },
    retryStrategy: () => null,
    commandTimeout: 60_000,
  });
  assert.equal(await client.acl('WHOAMI'), 'app');
  const large = '0123456789'.repeat(200_000);
  const replies = await client.pipeline().set('app:k', large).get('app:k').set('app:k', 'v').exec();
  assert.ok(replies.every(([error]) => error === null) && replies[1][1] === large);
  await assert.rejects(client.get('other'), /NOPERM/);
  console.log(client.stream.getProtocol());
  await client.quit();
}
