/** `link ls`, and the part of `topic info` about a topic's link. */

import { linkStateConfig } from '../../cluster/commands.ts'
import type { Address } from '../../platform/sockets/address.ts'
import { describeLinksApi, type LinkStatus } from '../../services/links/messages.ts'
import { type LinkSummary, linkSummaryOf } from '../../services/links/summary.ts'
import { parseBrokers } from '../client/brokers.ts'
import type { ClusterConnection } from '../client/connection.ts'
import { requireSuccess, sendDirectRequest } from '../client/direct-request.ts'
import { describeConfigs } from '../client/resource-configs.ts'
import type { BrokerFlags, OutputFlags } from '../terminal/options.ts'
import { counted, printable, show, tableOf } from '../terminal/output.ts'

export async function listLinks(flags: BrokerFlags & OutputFlags): Promise<void> {
  const all = await linksAt(parseBrokers(flags.brokers), null)
  const rows = all.map(topic => ({ name: topic.name, ...linkSummaryOf(topic) }))
  const table = tableOf<(typeof rows)[number]>(
    [
      { title: 'topic', of: row => row.name },
      { title: 'state', of: row => (row.stopped.length > 0 ? 'stopped' : row.state) },
      { title: 'source', of: row => row.sourceClusterId },
      { title: 'behind', of: row => row.lag, right: true },
      { title: 'last copy', of: row => agoText(row.silentMs) },
    ],
    rows,
  )
  await show(flags.output, {
    data: rows,
    names: () => rows.map(({ name }) => name),
    table: () => table + rows.map(row => reasonLines(row.name, row)).join(''),
  })
}

/** `promotedAt` has each copied partition's end at the promotion. */
export type TopicLink = LinkSummary & { readonly promotedAt?: readonly (number | null)[] }

/** Null if the topic was never linked. */
export async function linkOf(cluster: ClusterConnection, name: string): Promise<TopicLink | null> {
  // Apache Kafka would close the connection on DescribeLinks, and does not return this config.
  const [described] = await describeConfigs(cluster, 'topic', [name], [linkStateConfig])
  if (described?.configs.some(config => config.name === linkStateConfig) !== true) return null
  const [topic] = await linksAt(cluster.addresses, [name])
  if (topic === undefined) return null
  const promotedAt = topic.partitions.map(({ end }) => known(end))
  return { ...linkSummaryOf(topic), ...(topic.state === 'promoted' && { promotedAt }) }
}

async function linksAt(brokers: readonly Address[], names: readonly string[] | null): Promise<readonly LinkStatus[]> {
  const doing = 'describe links'
  const response = await sendDirectRequest(brokers, { doing, api: describeLinksApi, body: { names } })
  requireSuccess(doing, [response])
  return response.topics
}

export function linkLines(name: string, link: TopicLink): string {
  const source = `cluster ${printable(link.sourceClusterId)}`
  const starts = link.promotedAt?.map((offset, partition) => `${name}-${partition} at ${offset ?? 'an unknown offset'}`)
  if (starts !== undefined) return `promoted, copied from ${source}\nown records begin: ${starts.join(', ')}\n`
  if (link.state === 'promoting') return `being promoted, copied from ${source}\n`
  const lag = link.lag === null ? 'lag unknown' : `${counted(link.lag, 'record')} behind`
  return `linked to ${source}, ${lag}, last copy ${agoText(link.silentMs) ?? 'unknown'}\n${reasonLines(name, link)}`
}

const reasonLines = (name: string, { stopped }: LinkSummary) =>
  stopped.map(({ partition, reason }) => `${name}-${partition} has stopped: ${printable(reason)}\n`).join('')

export const known = (value: number): number | null => (value < 0 ? null : value)

export function agoText(ms: number | null): string | null {
  if (ms === null) return null
  const seconds = Math.floor(ms / 1000)
  if (seconds < 120) return `${seconds} s ago`
  return seconds < 7200 ? `${Math.floor(seconds / 60)} min ago` : `${Math.floor(seconds / 3600)} h ago`
}
