/** Clients that go on until the broker refuses them, which steady churn never makes it do. */
import type { Offset } from '../../src/base/ids.ts'
import { apis } from '../../src/wire/api-keys.ts'
import type { NodesCluster } from '../full/cluster.ts'
import { transactionKeys } from '../full/kafka-client.ts'
import { errorIn } from '../full/response-errors.ts'
import { tenantBytes } from './churn.ts'
import { RetryingClient } from './client.ts'

const full = 'POLICY_VIOLATION'
const idsBytes = 32 << 10
const groupsBytes = 128 << 10
export const floodConfigs = {
  'tidelog.transactional.ids.bytes': String(idsBytes),
  'tidelog.groups.bytes': String(groupsBytes),
}

/** A tenant fills up with live keys, deletes them, and must then be able to write again. */
export async function floodTenant(cluster: NodesCluster): Promise<void> {
  const client = new RetryingClient(cluster)
  const value = Buffer.alloc(tenantBytes / 32)
  const keys = await untilFull(cluster, 'keys', 16, i =>
    client.produce('acme.table', { key: `k${i}`, value }, {}, full),
  )
  for (let i = 0; i < keys; i++) await client.produce('acme.table', { key: `k${i}`, value: null })
  await cluster.sleep(60_000)
  await client.produce('acme.table', { key: 'k0', value })
}

/** An idle id may count 200 bytes and an empty group 600. At the bound, those that exist must go on working. */
export async function floodCoordinators(cluster: NodesCluster): Promise<void> {
  const client = new RetryingClient(cluster)
  const init = (i: number, harmless?: string) => {
    const request = { transactionalId: `flood-${i}`, transactionTimeoutMs: 60_000 }
    return client.coordinator(transactionKeys, request.transactionalId)(apis.initProducerId, 4, request, harmless)
  }
  const commit = (i: number, harmless?: string) =>
    client.call('commit', gateway => gateway.commit(`flood-${i}`, 'events', 0, 0 as Offset), harmless)
  await Promise.all([
    untilFull(cluster, 'ids', idsBytes / 200, i => init(i, full)),
    untilFull(cluster, 'groups', groupsBytes / 600, i => commit(i, full)),
  ])
  await Promise.all([init(0), commit(0)])
}

/** Returns how many were accepted, which must be from `least` to ten times as many. */
async function untilFull(cluster: NodesCluster, what: string, least: number, add: (i: number) => Promise<unknown>) {
  let count = 0
  while (count <= 10 * least && errorIn(await add(count)) !== full) count++
  if (count < least) cluster.broken('refused', `too few ${what} fit: ${count}`)
  if (count > 10 * least) cluster.broken('growth', `${what} are never refused`)
  cluster.count(`${what} in a flood`, count)
  return count
}
