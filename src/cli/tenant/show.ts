/** `tenant ls` and `tenant info`. */
import { exitCodes } from '../../base/errors.ts'
import { type LimitName, limitNames } from '../../security/tenants.ts'
import { describeTenantsApi } from '../../services/tenants/messages.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import { requireSuccess } from '../client/direct-request.ts'
import { sendToAnyBroker } from '../cluster/any-broker.ts'
import { CliError } from '../terminal/failure.ts'
import type { BrokerFlags, OutputFlags } from '../terminal/options.ts'
import { bytesText, type Column, note, show, tableOf } from '../terminal/output.ts'

export const waitMs = 30_000

type Row = Awaited<ReturnType<typeof readTenants>>[number]

export async function listTenants({ brokers, output }: BrokerFlags & OutputFlags): Promise<void> {
  const rows = await readTenants(brokers, null)
  await show(output, {
    data: rows.map(({ nodes: _, ...row }) => row),
    names: () => rows.map(({ name }) => name),
    table: () => tableOf(columns, rows),
  })
}

export async function describeTenant(name: string, { brokers, output }: BrokerFlags & OutputFlags): Promise<void> {
  const [row] = (await readTenants(brokers, name)) as [Row]
  const { limits, nodes, bytes } = row
  const rateText = (rate: number) => `${bytesText(rate)}/s`
  const ofNodes: Column<Row['nodes'][number]>[] = [
    { title: 'node', of: ({ node }) => node },
    { title: 'connections', of: node => usageText(node.connections, limits.connections, String) },
    { title: 'produced', of: node => usageText(node.produceRate, limits.produceRate, rateText) },
    { title: 'consumed', of: node => usageText(node.consumeRate, limits.consumeRate, rateText) },
  ]
  await show(output, {
    data: row,
    names: () => [name],
    table: () => `${tableOf(columns, [row])}\n${tableOf(ofNodes, nodes)}`,
  })
  if (limits.bytes !== null && bytes >= limits.bytes)
    note(`tenant ${name} has reached its limit on bytes, so its topics refuse new records`)
}

/** Returns the named tenant, or all that the client may see. A limit that is not set and an unknown figure are null. */
export async function readTenants(brokers: string, name: string | null) {
  const response = await sendToAnyBroker({ brokers, waitMs }, describeTenantsApi, { name })
  requireTenantSuccess(name === null ? 'list tenants' : `describe tenant ${name}`, response)
  const known = (figure: number) => (figure < 0 ? null : figure)
  const rows = response.tenants.map(({ limits, nodes, ...tenant }) => ({
    ...tenant,
    limits: Object.fromEntries(
      limitNames.map(limit => [limit, limits.find(one => one.name === limit)?.value ?? null]),
    ) as Record<LimitName, number | null>,
    nodes: nodes.map(node => ({
      node: node.nodeId,
      connections: known(node.connections),
      produceRate: known(node.produceRate),
      consumeRate: known(node.consumeRate),
    })),
  }))
  return rows.sort((a, b) => (a.name < b.name ? -1 : 1))
}

export function requireTenantSuccess(
  doing: string,
  response: { errorCode: number; errorMessage: string | null },
): void {
  if (response.errorCode === kafkaErrors.RESOURCE_NOT_FOUND)
    throw new CliError(exitCodes.notFound, `${response.errorMessage}; 'tidelog tenant ls' lists them`)
  requireSuccess(doing, [response])
}

const columns: readonly Column<Row>[] = [
  { title: 'name', of: row => row.name },
  { title: 'partitions', of: row => usageText(row.partitions, row.limits.partitions, String) },
  { title: 'stored', of: row => usageText(row.bytes, row.limits.bytes, bytesText) },
  { title: 'users', of: row => row.users },
  { title: 'super user', of: row => row.superUsers.join(', ') || null },
]

function usageText(used: number | null, limit: number | null, textOf: (figure: number) => string): string {
  return `${used === null ? 'unknown' : textOf(used)}${limit === null ? '' : ` of ${textOf(limit)}`}`
}
