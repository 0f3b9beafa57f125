/** A restarted node, in virtual time, with a stand-in for DNS. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ResourceStack } from '../base/resource-stack.ts'
import { type TimedCluster, timedCluster } from '../broker/testing/timed-cluster.ts'
import type { Engine } from '../engine/engine.ts'
import { NodeReadiness } from './http/health.ts'
import type { Logger } from './logging/log.ts'
import { awaitOwnName } from './own-name.ts'
import { readSettings } from './settings/settings.ts'

const own = '127.0.0.1'
const old = '192.0.2.1'

/** Restarts node 3, the preferred leader of the partition. */
async function replaced(opened: ResourceStack, replicas: number[], resolve: () => Promise<string[]>) {
  const environment = { TIDELOG_DNS_WAIT_MS: '30000' }
  const { settings } = readSettings({ flags: new Map(), environment, readFile: () => assert.fail() })
  const health = new NodeReadiness()
  health.ready()
  const warnings: string[] = []
  const log = { warn: (_: object, text: string) => warnings.push(text) } as unknown as Logger
  let onStart = (_: Engine) => {}
  const all = await timedCluster(3, { onStart: engine => onStart(engine) })
  opened.defer(() => all[Symbol.asyncDispose]())
  await all.create(replicas)
  await all.cluster.stop(3)
  onStart = ({ node }) =>
    awaitOwnName({ settings, health, log, opened }, node.conditions, 'c.example', { clock: all.time, resolve })
  await all.cluster.restart(3)
  return { all, health, warnings }
}

async function assertOthersLead(all: TimedCluster): Promise<void> {
  for (let waitedMs = 0; waitedMs < 15_000; waitedMs += 50) {
    assert.notEqual(all.leader(), 3, `after ${waitedMs} ms`)
    await all.wait(50)
  }
}

test('a restarted node replicates at once, but leads partitions only when DNS resolves its name to its new address', async () => {
  await using opened = new ResourceStack()
  const servers = [[own], [own], [old, own], [own], []]
  let asked = 0
  const { all, health, warnings } = await replaced(opened, [3, 1, 2], async () => servers[asked++ % servers.length]!)
  await assertOthersLead(all)
  assert.equal(all.chain().at(-1)?.replicas.length, 3)
  assert.deepEqual(health.replicasVerdict().reasons, [
    { code: 'WAITING', message: 'c.example does not resolve to this node yet' },
  ])
  assert.match(JSON.stringify(all.cluster.node(1).engine.health.findings().notes), /name of node 3 does not resolve/)
  servers.fill([own])
  await all.until('node 3 leads', () => all.leader() === 3)
  assert.deepEqual([health.verdict().status, warnings], ['ready', []])
})

test('a restarted node leads partitions after a limited wait if DNS never responds', async () => {
  await using opened = new ResourceStack()
  const { all, health, warnings } = await replaced(opened, [3, 1, 2], () => new Promise(() => {}))
  await assertOthersLead(all)
  await all.until('node 3 leads', () => all.leader() === 3)
  assert.equal(health.verdict().status, 'ready')
  assert.match(warnings.join(), /^c.example does not resolve .* it leads anyway$/)
})

test('a restarted node leads a partition without waiting for DNS if it has the only replica', async () => {
  await using opened = new ResourceStack()
  const { all, health } = await replaced(opened, [3], () => Promise.reject(new Error('timeout')))
  await all.until('node 3 leads', () => all.leader() === 3)
  assert.equal(health.verdict().status, 'not ready')
})
