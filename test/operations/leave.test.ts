/** The commands of "Remove a node" in docs/cluster.md, against real processes. */
import assert from 'node:assert/strict'
import { it } from 'node:test'
import { withBroker } from '../../src/cli/client/broker-connection.ts'
import { apis } from '../../src/wire/api-keys.ts'
import { kafkaErrorName } from '../../src/wire/kafka-errors.ts'
import { Cli } from '../support/cli.ts'
import { LocalCluster } from '../support/cluster.ts'
import { eventually } from '../support/waiting.ts'

function isRunning(pid: number): boolean {
  try {
    return process.kill(pid, 0)
  } catch {
    return false
  }
}

it('a cluster shrinks from five nodes to three: one is drained and removed, and one is removed as dead', async () => {
  await using cluster = await LocalCluster.start(['--nodes', '5', '--no-restart'], 0)
  const cli = new Cli([1, 2, 3].map(id => `localhost:${cluster.node(id).kafka}`).join())
  const words = (line: string) => line.split(' ')
  const refusal = async (line: string) => {
    const { code, stderr } = await cli.run(words(line))
    return `${code} ${stderr}`
  }
  const unregister = async (brokerId: number) => {
    const address = { host: 'localhost', port: cluster.node(3).kafka }
    return kafkaErrorName((await withBroker(address, one => one.ask(apis.unregisterBroker, 0, { brokerId }))).errorCode)
  }
  const records = Array.from({ length: 200 }, (_, i) => `record-${i}`)
  await cli.text(words('topic create orders --partitions 5 --replication-factor 4'))
  await cli.text(words('produce orders'), records.join('\n'))

  assert.match(await refusal('cluster remove 1'), /^1 .*node 1 is still in use: run tidelog cluster drain 1 --wait/)
  assert.match(await refusal('cluster remove 1 --dead'), /^1 .*node 1 is up/)
  assert.match(await refusal('cluster drain 9'), /^5 .*there is no node 9/)
  assert.deepEqual([await unregister(1), await unregister(9)], ['INVALID_REQUEST', 'BROKER_ID_NOT_REGISTERED'])

  await cli.text(words('cluster drain 2'))
  assert.match(
    await refusal('cluster drain 1'),
    /^1 .*draining node 2 only 3 nodes are left for the replicas of orders;/,
  )
  assert.deepEqual(await cli.json(words('cluster undrain 2 -o json')), { node: 2, state: 'active' })

  assert.equal(
    await cli.text(words('cluster drain 1 --wait')),
    'node 1 is drained: tidelog cluster remove 1 removes it\n',
  )
  assert.match(await cli.text(words('cluster health --wait 1m')), /^note: node 1 is drained/m)
  assert.equal(await cli.text(words('cluster remove 1')), 'node 1 has left the cluster\n')
  await eventually(30_000, 'the end of node 1', () => !isRunning(cluster.node(1).pid))
  await eventually(30_000, 'its exit code', () => cluster.log.includes('node 1 ended (exit code 78)'))
  assert.match(cluster.log, /was removed/)
  assert.equal(await unregister(1), 'NONE')
  assert.match(await cli.text(words('cluster health --wait 1m')), /^healthy +4 nodes/)

  await cli.text(words('topic config orders --replication-factor 3'))
  await cli.text(words('cluster health --wait 1m'))
  cluster.kill(5)
  await eventually(30_000, 'the removal', async () => (await cli.run(words('cluster remove 5 --dead'))).code === 0)
  assert.match(await cli.text(words('cluster health --wait 1m')), /^healthy +3 nodes/)
  const read = await cli.text(words('consume orders'))
  assert.deepEqual(read.trim().split('\n').sort(), records.sort())
})
