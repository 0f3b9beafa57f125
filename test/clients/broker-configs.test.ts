/** Dynamic broker configs of the real process: the listeners obey new connection limits, also after a kill. */
import assert from 'node:assert/strict'
import { connect } from 'node:net'
import { it } from 'node:test'
import { alterConfigs } from '../../src/broker/testing/config-client.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { KafkaClient } from '../support/kafka-client.ts'
import { tempDir } from '../support/temp-dir.ts'
import { Tidelog } from '../support/tidelog.ts'

/** Opens connections and keeps them until all have tried; how many were served. */
async function servedOf(tidelog: Tidelog, count: number): Promise<number> {
  await using clients = new AsyncDisposableStack()
  let served = 0
  for (let i = 0; i < count; i++) {
    try {
      await clients.use(await KafkaClient.connect(tidelog.port)).call(apis.apiVersions, 0, {})
      served++
    } catch {
      // Refused: the connection is closed or reset.
    }
  }
  return served
}

const adminOf = (client: KafkaClient) => ({ ask: client.call.bind(client) })

it('a change of the connection limits applies at once, and survives a kill', async () => {
  await using dir = await tempDir()
  const options = { dataDir: dir.path, textPort: 0, set: { 'max.connections': 100 } }
  {
    await using tidelog = await Tidelog.start(options)
    await using client = await KafkaClient.connect(tidelog.port)
    await alterConfigs(adminOf(client), 'cluster', { 'max.connections.per.ip': '3' })
    await tidelog.logs(/max\.connections\.per\.ip.*broker configured/)
    assert.equal(await servedOf(tidelog, 5), 2)
    await alterConfigs(adminOf(client), 1, { 'max.connections': '2' })
    await tidelog.kill()
  }
  await using tidelog = await Tidelog.start(options)
  await tidelog.logs(/max\.connections.*dynamic broker configs override/)
  await using client = await KafkaClient.connect(tidelog.port)
  await client.call(apis.apiVersions, 0, {})
  assert.equal(await servedOf(tidelog, 3), 1)
  const text = Array.from({ length: 3 }, () =>
    connect(tidelog.textPort, '127.0.0.1')
      .on('error', () => {})
      .resume(),
  )
  await Promise.any(text.map(socket => new Promise(resolve => socket.once('close', resolve))))
  for (const socket of text) socket.destroy()
  await alterConfigs(adminOf(client), 1, { 'max.connections': null, 'max.connections.per.ip': '50' })
  assert.equal(await servedOf(tidelog, 5), 5)
})
