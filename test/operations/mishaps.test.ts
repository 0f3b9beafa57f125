/** What an operator does to running processes by mistake, and what the processes then say. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { rename, writeFile } from 'node:fs/promises'
import { type AddressInfo, createServer } from 'node:net'
import { join } from 'node:path'
import { test } from 'node:test'
import { withBroker } from '../../src/cli/client/broker-connection.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { append, create, healthyValues, lastWords, offline, reportOf, small, untilHealthy } from '../support/advice.ts'
import { cliAt, ready, site } from '../support/stateless-site.ts'
import { steadyPort } from '../support/tidelog.ts'

test('a broker exits when its journal is moved away, and has all records once the journal is put back', async () => {
  await using at = await site(small)
  const node = await at.start('broker')
  await create(node, 'orders')
  await append(node, 'orders', 'before')
  await rename(join(node.dataDir, 'journal'), at.pathOf('moved'))
  assert.match(await lastWords(node), /were deleted or moved: if they were moved, put them back/)
  await rename(at.pathOf('moved'), join(node.dataDir, 'journal'))
  assert.deepEqual(await healthyValues(await at.start('broker')), ['before'])
})

test("the CLI's client fails, instead of hanging, if the broker closes the connection", async () => {
  await using server = createServer(socket => socket.destroy()).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const address = { host: '127.0.0.1', port: (server.address() as AddressInfo).port }
  await assert.rejects(
    withBroker(address, broker => broker.ask(apis.metadata, 1, { topics: [] })),
    /closed the connection/,
  )
})

test('after a restore, a node that joined later than the backups is named in health and told to rejoin', async () => {
  await using at = await site(small)
  await writeFile(at.pathOf('secret'), 'a secret of sixteen bytes and more\n')
  const secret = ['--cluster-secret-file', at.pathOf('secret')]
  const founder = await at.founders('node', 3, ...secret)
  // A node that had become a voter could win the election, and the cluster would continue from its newer metadata.
  const own = ['--roles', 'broker', '--peer-port', `${await steadyPort()}`]
  const joining = ['--join', (founder.peers[0] as string).replace('1@', ''), ...own, ...secret]

  const founders = await ready(founder(1), founder(2), founder(3))
  await untilHealthy(founders[0])
  await create(founders[0], 'orders')
  await cliAt(founders[0]).text(['produce', 'orders'], 'before\n')
  for (const node of founders) await cliAt(node).text(['backup', `${node.dataDir}-backup`, '--one-node'])
  const joiner = await at.start('node-4', ...joining)
  await untilHealthy(joiner)

  await at.wipe(...founders)
  for (const { dataDir } of founders)
    await offline.text(['restore', `${dataDir}-backup`, '--data-dir', dataDir, '--all-nodes'])
  const [first] = await ready(founder(1), founder(2), founder(3))
  await reportOf(first, ({ problems }) => problems.some(({ message }) => /^node 4 .*restart it/.test(message)))
  await joiner.stop()
  assert.match(await lastWords(at.spawn('node-4', ...joining)), /tidelog rejoin/)
  assert.deepEqual(await healthyValues(first), ['before'])
})
