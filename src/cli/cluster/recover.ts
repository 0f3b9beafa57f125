/**
 * `cluster recover`: shows a surviving node's plan for recovering from the permanent loss of disks. With
 * `--accept-data-loss`, the node carries out the plan.
 */
import { exitCodes } from '../../base/errors.ts'
import { isInternalTopic } from '../../config/topic-names.ts'
import { type Address, addressText } from '../../platform/sockets/address.ts'
import { nodesText } from '../../restore/recover/quorum-loss-detector.ts'
import { type RecoverRequest, type RecoverResponse, recoverClusterApi } from '../../restore/requests.ts'
import { kafkaErrors } from '../../wire/kafka-errors.ts'
import { withBroker } from '../client/broker-connection.ts'
import { parseBrokers } from '../client/brokers.ts'
import { unreachable } from '../client/unreachable.ts'
import { CliError, reasonOf } from '../terminal/failure.ts'
import type { BrokerFlags, OutputFlags } from '../terminal/options.ts'
import { note, printable, show, tableOf } from '../terminal/output.ts'

interface RecoverFlags extends BrokerFlags, OutputFlags {
  readonly topic?: string
  readonly partition?: number
  readonly acceptDataLoss?: boolean
}

type Loss = RecoverResponse['losses'][number]

/** The response timeout. It is long, because the node waits for the other surviving nodes and for its disk. */
const responseMsMax = 90_000

export async function recoverCluster(flags: RecoverFlags): Promise<void> {
  const { topic = null, partition = -1, acceptDataLoss = false } = flags
  if (topic === null && partition >= 0) throw new CliError(exitCodes.usage, '--partition needs --topic')
  const request = { topic, partition, isAccepted: false, missingNodes: [] }
  const { address, plan } = await askForPlan(parseBrokers(flags.brokers), request)
  const shown = (response: RecoverResponse, done: boolean) => {
    const { source, survivors, missingNodes, outdatedNodes, losses, leftOut } = response
    const listed = losses.map(loss => ({ ...loss, to: loss.to < 0 ? null : loss.to }))
    return show(flags.output, {
      data: { done, source, survivors, missingNodes, outdatedNodes, losses: listed, leftOut },
      names: () => [...new Set(losses.map(loss => `${loss.topic}-${loss.partition}`))],
      table: () => planText(response, topic === null),
    })
  }
  // Table output shows the recovery plan before it is carried out. The other formats print a single document, which
  // says whether the plan was carried out.
  const isForPeople = flags.output === 'table'
  if (!acceptDataLoss || isForPeople) await shown(plan, false)
  if (!acceptDataLoss) return note('nothing was changed; add --accept-data-loss to carry out this plan')
  const done = await ask(address, { ...request, isAccepted: true, missingNodes: plan.missingNodes }).catch(error => {
    throw new CliError(
      exitCodes.runtime,
      `${whyFailed(address, error)}; run the command again to see whether it was done`,
    )
  })
  if (done.refusal !== null) throw refusalError(done)
  if (!isForPeople) await shown(done, true)
  const next =
    topic === null
      ? `start ${nodesText(done.missingNodes)} with empty data directories, each with its --node-id and with --join and the inter-node address of node ${done.source} in place of --peers, then run`
      : 'run'
  note(`done; ${next} tidelog cluster health --wait 10m`)
}

/** Gets the recovery plan from the first node that can provide one. The address list may include lost nodes. */
async function askForPlan(addresses: readonly Address[], request: RecoverRequest) {
  const failures: string[] = []
  let refusal: CliError | null = null
  let denied: CliError | null = null
  for (const address of addresses) {
    try {
      const plan = await ask(address, request)
      if (plan.refusal === null) return { address, plan }
      refusal ??= refusalError(plan)
    } catch (error) {
      const failure = unreachable([address], error)
      if (failure.exitCode === exitCodes.denied) denied ??= failure
      failures.push(whyFailed(address, error))
    }
  }
  if (refusal !== null) throw refusal
  if (denied !== null) throw denied
  const hint = 'name a node that still has its data with --brokers; after its start it takes five seconds to listen'
  throw new CliError(exitCodes.unreachable, `${failures.join('; ')}; ${hint}`)
}

const exitCodeOf: Readonly<Record<number, number>> = {
  [kafkaErrors.CLUSTER_AUTHORIZATION_FAILED]: exitCodes.denied,
  [kafkaErrors.UNKNOWN_TOPIC_OR_PARTITION]: exitCodes.notFound,
}

function refusalError({ errorCode, refusal }: RecoverResponse): CliError {
  return new CliError(exitCodeOf[errorCode] ?? exitCodes.runtime, printable(refusal ?? ''))
}

function ask(address: Address, request: RecoverRequest): Promise<RecoverResponse> {
  return withBroker(address, broker => broker.ask(recoverClusterApi, 0, request), responseMsMax)
}

function whyFailed(address: Address, error: unknown): string {
  const why = reasonOf(error)
  if (why !== 'closed') return `${addressText(address)}: ${why}`
  return `${addressText(address)} closed the connection: it stopped, runs an earlier release, or needs --client-config`
}

export function planText(
  { source, survivors, missingNodes, losses, leftOut }: RecoverResponse,
  isWhole: boolean,
): string {
  const lines = isWhole
    ? [
        `Surviving: ${nodesText(survivors)}. The cluster continues with the metadata of node ${source}; later changes of topics, schemas, users and ACLs are lost.`,
        `Given up for good: the data of ${nodesText(missingNodes)}. Make sure that none of them runs anywhere with its old data directory.`,
      ]
    : [
        `The partitions continue with the records on ${nodesText(survivors)}. A node that returns discards its records at the offsets below.`,
      ]
  const table = tableOf<Row>(
    [
      { title: 'topic', of: ({ topic }) => topic },
      { title: 'partition', of: ({ partition, count }) => (count > 1 ? `${count} of them` : partition), right: true },
      { title: 'offsets', of: ({ from, to }) => (to < 0 ? `from ${from}` : `${from} to ${to - 1}`) },
      { title: 'loss', of: meaningOf },
    ],
    rowsOf(losses),
  )
  return `${lines.join('\n')}\n${losses.length === 0 ? '' : `\n${table}`}${leftOut === 0 ? '' : `and ${leftOut} more\n`}`
}

/** `count` is the number of partitions that the row stands for. */
type Row = Loss & { readonly count: number }

/**
 * Most partitions of the internal topics were never written. Those without any known record share one row, so that they
 * do not bury a real loss.
 */
function rowsOf(losses: readonly Loss[]): Row[] {
  const isBlank = ({ topic, from, to }: Loss) => isInternalTopic(topic) && from === 0 && to < 0
  const groups = Map.groupBy(losses, (loss, index) => (isBlank(loss) ? `${loss.topic} ${loss.kind}` : index))
  return [...groups.values()].map(group => ({ ...(group[0] as Loss), count: group.length }))
}

function meaningOf({ kind, from, to, count }: Row): string {
  if (kind === 'lost' && to < 0) {
    return count > 1
      ? 'certain: everything written there, if anything was; no survivor has a replica'
      : `certain: everything written from offset ${from} on is lost; no survivor has a replica`
  }
  if (count > 1) return 'perhaps: they are empty on the survivors, and may never have been written'
  return meanings[kind] ?? printable(kind)
}

const meanings: Readonly<Record<string, string>> = {
  truncated: 'perhaps: the log continues here, and may have been longer',
  lost: 'certain: no survivor has them',
  unusable: 'certain: in a segment that the surviving metadata does not know',
}
