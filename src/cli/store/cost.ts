/** `tidelog store cost`: multiplies the brokers' object store requests and their topics' stored bytes by the prices. */
import { exitCodes } from '../../base/errors.ts'
import { sharedBrokerId } from '../../cluster/shared-address.ts'
import { amazonsReplicationPrices, assumedLoad, type MonthlyCost, monthlyCost } from '../../config/monthly-cost.ts'
import { amazonsPrices, pricesOf, storageDollars } from '../../config/store-prices.ts'
import type { StoreOperation } from '../../engine/tiering/store-meter.ts'
import { addressText } from '../../platform/sockets/address.ts'
import { apis } from '../../wire/api-keys.ts'
import { allNodes } from '../client/all-nodes.ts'
import { brokerConfigAt, withBroker } from '../client/broker-connection.ts'
import { parseBrokers } from '../client/brokers.ts'
import { findHttpEndpoint } from '../client/http-address.ts'
import {
  askApi,
  askText,
  type HttpEndpoint,
  isObject,
  notOffered,
  otherRelease,
  requireSameBroker,
  urlOf,
} from '../client/http-api.ts'
import { CliError } from '../terminal/failure.ts'
import type { BrokerFlags, HttpFlags, OutputFlags } from '../terminal/options.ts'
import { bytesText, show, tableOf } from '../terminal/output.ts'
import { say } from '../terminal/say.ts'

interface CostFlags extends BrokerFlags, HttpFlags, OutputFlags {
  readonly prices?: string
  readonly replicationPrices?: string
  readonly json?: boolean
  readonly mbPerSecond?: number
  readonly retentionHours?: number
  readonly nodes?: number
}

/** One broker's metrics (as Prometheus text), uptime and identity. */
interface Counts {
  readonly text: string
  readonly uptimeSeconds: number
  readonly nodeId: unknown
  readonly clusterId: unknown
}

interface Row {
  readonly what: string
  readonly room: string
  readonly requests: number
  readonly dollars: number
}

const daySeconds = 86_400

export async function showStoreCost(flags: CostFlags): Promise<void> {
  const { mbPerSecond, retentionHours, nodes, replicationPrices = amazonsReplicationPrices } = flags
  const output = flags.json === true ? 'json' : flags.output
  if (mbPerSecond === undefined) {
    if ((retentionHours ?? nodes) === undefined) return showMeasured({ ...flags, output }, replicationPrices)
    throw new CliError(exitCodes.usage, '--retention-hours and --nodes describe an assumed load; add --mb-per-second')
  }
  const load = assumedLoad(mbPerSecond * 1e6, retentionHours ?? 168, nodes ?? 3)
  const month = monthlyCost(load, pricesOf(flags.prices ?? amazonsPrices), replicationPrices)
  await show(output, { data: { month }, names: () => [month.store.dollars.toFixed(2)], table: () => monthText(month) })
}

async function countsAt(endpoint: HttpEndpoint): Promise<Counts> {
  const { status, text } = await askText(endpoint.address, '/metrics')
  if (status !== 200) {
    throw new CliError(exitCodes.runtime, `${urlOf(endpoint.address)} has no metrics: ${notOffered}`)
  }
  if (!text.includes('\ntidelog_store_up '))
    throw new CliError(exitCodes.runtime, 'this broker has no object store; start it with --store')
  const node = await askApi(endpoint.address, '/api/v1/node')
  const { uptimeSeconds: told, id: nodeId, clusterId } = isObject(node) ? node : {}
  return { text, uptimeSeconds: typeof told === 'number' ? Math.max(told, 1) : 1, nodeId, clusterId }
}

/** Collects the metrics of all brokers. With `--http`, or if there is only one broker, collects only that broker's. */
async function countsOfCluster(flags: CostFlags): Promise<{ all: Counts[]; missing: string[] }> {
  const endpoint = await findHttpEndpoint(flags)
  await requireSameBroker(endpoint, flags)
  const own = await countsAt(endpoint)
  const brokers = flags.http === undefined ? await brokersOf(flags) : []
  if (brokers.length === 1 && brokers[0]?.nodeId === sharedBrokerId) return countsBehind(flags, endpoint, own)
  if (brokers.length < 2) return { all: [own], missing: [] }
  const ask = async (broker: string) => {
    const theirs = await findHttpEndpoint({ brokers: broker })
    return theirs.isCertain ? countsAt(theirs) : null
  }
  const names = brokers.map(addressText)
  const told = await Promise.all(names.map(name => ask(name).catch(() => null)))
  const all = told.filter(counts => counts !== null)
  const missing = names.filter((_, i) => told[i] === null)
  if (all.length > 0) return { all, missing }
  return { all: [own], missing: [`all but ${urlOf(endpoint.address)}`] }
}

/**
 * Collects all brokers' metrics when they share one advertised address. That address leads to an arbitrary node, so
 * each broker is queried at its own HTTP address.
 */
async function countsBehind({ brokers }: BrokerFlags, endpoint: HttpEndpoint, own: Counts) {
  const nodes = (await allNodes(parseBrokers(brokers)))?.nodes.filter(({ role }) => role !== 'storage')
  if (nodes === undefined) return { all: [own], missing: [`all but ${urlOf(endpoint.address)}`] }
  const asking = nodes.map(async ({ nodeId, httpHost: host, httpPort: port }) => {
    if (nodeId === own.nodeId) return own
    const counts = host === '' ? null : await countsAt({ address: { host, port }, isCertain: false }).catch(() => null)
    return counts?.nodeId === nodeId && counts.clusterId === own.clusterId ? counts : null
  })
  const told = await Promise.all(asking)
  const missing = nodes.filter((_, i) => told[i] === null).map(({ nodeId }) => `node ${nodeId}`)
  return { all: [...new Set([own, ...told.filter(counts => counts !== null)])], missing }
}

async function brokersOf({ brokers }: BrokerFlags) {
  for (const address of parseBrokers(brokers)) {
    const told = await withBroker(address, broker => broker.ask(apis.metadata, 1, { topics: [] })).catch(() => null)
    if (told !== null) return told.brokers
  }
  return []
}

/**
 * The cost table's rows for requests that belong to no single topic, such as writes of journal objects, which hold
 * records of many diskless topics.
 */
export function sharedRows(
  others: { readonly requestsPerDay: number; readonly dollarsPerDay: number },
  requests: readonly { readonly purpose: string; readonly perDay: number; readonly dollarsPerDay: number }[],
): Row[] {
  const journals = requests.filter(({ purpose }) => purpose === 'journal')
  const perDay = sumOf(journals, 'perDay')
  const dollars = sumOf(journals, 'dollarsPerDay')
  const rest = {
    requests: Math.max(0, others.requestsPerDay - perDay),
    dollars: Math.max(0, others.dollarsPerDay - dollars),
  }
  return [
    ...(perDay > 0 ? [{ what: 'journals of diskless topics', room: '', requests: perDay, dollars }] : []),
    { what: 'the cluster itself', room: '', ...rest },
  ]
}

/** For each counter, the gauge that holds its increase over the last few minutes. */
const recentOf = {
  tidelog_store_requests_total: 'tidelog_store_recent_requests',
  tidelog_topic_store_requests_total: 'tidelog_topic_store_recent_requests',
  tidelog_topic_produced_bytes_total: 'tidelog_store_recent_produced_bytes',
}

/** Extrapolates one broker's recent rate of a counter to a day. */
export function perDayAt(text: string, counter: keyof typeof recentOf): Sample[] {
  const seconds = recentSecondsIn(text)
  return samples(text, recentOf[counter]).map(({ labels, value }) => ({
    labels,
    value: (value * daySeconds) / seconds,
  }))
}

function recentSecondsIn(text: string): number {
  const [found] = samples(text, 'tidelog_store_recent_seconds')
  if (found === undefined) throw otherRelease('its use of the store')
  return Math.max(found.value, 1)
}

async function showMeasured(flags: CostFlags, replicationPrices: string): Promise<void> {
  const { all, missing } = await countsOfCluster(flags)
  const { uptimeSeconds } = all[0] as Counts
  const measuredSeconds = Math.round(Math.min(...all.map(one => recentSecondsIn(one.text))))
  const prices = pricesOf(flags.prices ?? (await pricesAt(flags)) ?? amazonsPrices)
  /** Sums a metric over all brokers, each of which reports the partitions that it leads. */
  const totalOf = (samplesAt: (one: Counts) => Sample[]): Sample[] => {
    const each = all.flatMap(samplesAt)
    const groups = Map.groupBy(each, ({ labels }) => JSON.stringify([...labels]))
    return [...groups.values()].map(group => ({ ...(group[0] as Sample), value: sumOf(group, 'value') }))
  }
  const perDayOf = (counter: keyof typeof recentOf) => totalOf(one => perDayAt(one.text, counter))
  const costOf = ({ labels, value: perDay }: Sample) => {
    const operation = labels.get('op') ?? ''
    return { operation, perDay, dollarsPerDay: perDay * (prices.request[operation as StoreOperation] ?? 0) }
  }
  const requests = perDayOf('tidelog_store_requests_total').map(sample => {
    const { operation, perDay, dollarsPerDay } = costOf(sample)
    return { operation, purpose: sample.labels.get('why') ?? '', perDay, dollarsPerDay }
  })
  const ofTopics = perDayOf('tidelog_topic_store_requests_total').map(sample => {
    return { topic: sample.labels.get('topic') ?? '', ...costOf(sample) }
  })
  const topics = totalOf(one => samples(one.text, 'tidelog_topic_archived_bytes')).map(({ labels, value: bytes }) => {
    const name = labels.get('topic') ?? ''
    const own = ofTopics.filter(({ topic }) => topic === name)
    return {
      name,
      bytes,
      requestsPerDay: sumOf(own, 'perDay'),
      dollarsPerDay: storageDollars(prices, bytes) + sumOf(own, 'dollarsPerDay'),
    }
  })
  // The remaining requests: metadata snapshots, the sweep's listings, and requests of topics that have since been
  // deleted.
  const others = {
    requestsPerDay: sumOf(requests, 'perDay') - sumOf(topics, 'requestsPerDay'),
    dollarsPerDay: sumOf(requests, 'dollarsPerDay') - sumOf(ofTopics, 'dollarsPerDay'),
  }
  const dollarsPerDay = sumOf(topics, 'dollarsPerDay') + others.dollarsPerDay
  const rows: Row[] = [
    ...topics.map(({ name, bytes, requestsPerDay, dollarsPerDay: dollars }) => {
      return { what: `topic ${name}`, room: bytesText(bytes), requests: requestsPerDay, dollars }
    }),
    ...sharedRows(others, requests),
    { what: 'all', room: '', requests: sumOf(requests, 'perDay'), dollars: dollarsPerDay },
  ]
  const perSecond = (operation: string) =>
    sumOf(
      requests.filter(one => one.operation === operation),
      'perDay',
    ) / daySeconds
  const load = {
    producedBytesPerSecond: sumOf(perDayOf('tidelog_topic_produced_bytes_total'), 'value') / daySeconds,
    storedBytes: sumOf(topics, 'bytes'),
    requestsPerSecond: { put: perSecond('put'), get: perSecond('get'), list: perSecond('list') },
  }
  const month = monthlyCost(load, prices, replicationPrices)
  if (missing.length > 0)
    say(`these brokers are not counted, as their HTTP ports do not respond: ${missing.join(', ')}`)
  await show(flags.output, {
    data: {
      uptimeSeconds,
      measuredSeconds,
      brokers: all.length,
      missing,
      requests,
      topics,
      others,
      dollarsPerDay,
      month,
    },
    names: () => [dollarsPerDay.toFixed(4)],
    table: () => `${tableOf(columns, rows).trimEnd()}\n\n${monthText(month)}`,
  })
}

function monthText({ producedBytesPerSecond, prices, store, replicated }: MonthlyCost): string {
  const whole = (count: number) => Math.round(count).toLocaleString('en-US')
  const gigabytes = (bytes: number) => `${(bytes / 1e9).toLocaleString('en-US', { maximumFractionDigits: 1 })} GB`
  const per = (price: number, unit: string) => `${Number(price.toPrecision(10))} per ${unit}`
  type Line = readonly [what: string, amount: string, price: string, cost: { readonly dollars: number }]
  const lines: Line[] = [
    ['PUT requests', whole(store.put.count), per(prices.thousandPuts, '1000'), store.put],
    ['LIST requests', whole(store.list.count), per(prices.thousandPuts, '1000'), store.list],
    ['GET requests', whole(store.get.count), per(prices.thousandGets, '1000'), store.get],
    ['storage', gigabytes(store.storage.bytes), per(prices.gigabyteMonth, 'GB'), store.storage],
    ['total in the object store', '', '', store],
    [
      'traffic between zones',
      gigabytes(replicated.traffic.bytes),
      per(prices.gigabyteBetweenZones, 'GB'),
      replicated.traffic,
    ],
    [
      'disks for three replicas',
      gigabytes(replicated.disks.bytes),
      per(prices.diskGigabyteMonth, 'GB'),
      replicated.disks,
    ],
    ['total if replicated over three zones', '', '', replicated],
  ]
  const title = `a month at ${Number((producedBytesPerSecond / 1e6).toFixed(3))} MB/s`
  return tableOf(
    [
      { title, of: ([what]: Line) => what },
      { title: 'amount', of: ([, amount]: Line) => amount, right: true },
      { title: 'price', of: ([, , price]: Line) => price, right: true },
      { title: 'dollars', of: ([, , , { dollars }]: Line) => dollars.toFixed(2), right: true },
    ],
    lines,
  )
}

/**
 * Reads the broker config `tidelog.store.prices`. Returns null if no broker responds on its Kafka port, or the broker
 * has no such config.
 */
async function pricesAt({ brokers }: BrokerFlags): Promise<string | null> {
  for (const address of parseBrokers(brokers)) {
    const told = await brokerConfigAt(address, 'tidelog.store.prices').catch(() => undefined)
    if (told !== undefined) return told.value
  }
  return null
}

const sumOf = <Key extends string>(each: readonly Readonly<Record<Key, number>>[], key: Key): number =>
  each.reduce((sum, one) => sum + one[key], 0)

const columns = [
  { title: 'what', of: ({ what }: Row) => what },
  { title: 'room', of: ({ room }: Row) => room, right: true },
  { title: 'requests a day', of: ({ requests }: Row) => `${Math.round(requests)}`, right: true },
  { title: 'dollars a day', of: ({ dollars }: Row) => dollars.toFixed(4), right: true },
]

interface Sample {
  readonly labels: ReadonlyMap<string, string>
  readonly value: number
}

/**
 * Parses the samples of one metric from Prometheus' text format. Label values escape quotes, backslashes and newlines.
 */
function samples(text: string, metric: string): Sample[] {
  return text.split('\n').flatMap(line => {
    if (!line.startsWith(`${metric}{`) && !line.startsWith(`${metric} `)) return []
    const labels = [...line.matchAll(/([a-z_]+)="((?:[^"\\]|\\.)*)"/g)].map(([, name = '', value = '']) => {
      return [name, value.replaceAll(/\\(.)/g, (_, letter) => (letter === 'n' ? '\n' : letter))] as const
    })
    return [{ labels: new Map(labels), value: Number(line.slice(line.lastIndexOf(' ') + 1)) }]
  })
}
