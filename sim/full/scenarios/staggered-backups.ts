/**
 * Scenarios in which the nodes are backed up at different times, while the cluster moves and replaces segments. Then
 * all nodes are lost and restored. `staggered/oracle.ts` has the invariant.
 */
import { isGivenUp, partitionKey } from '../../../src/chain/segment.ts'
import { offsetsTopicName, transactionTopicName } from '../../../src/cluster/commands.ts'
import { compactionSettings } from '../../../src/config/compaction-settings.ts'
import type { NodesRun, NodesScenario } from '../run.ts'
import { backUp, countChanges, countShortfalls, describeChains, type NodeBackup } from '../staggered/backups.ts'
import { type Change, marksIn, nameOf, type PartitionHistory } from '../staggered/history.ts'
import { eraseWithinMs, type Operation, operations, Workload } from '../staggered/operations.ts'
import { allowedValues, type BackupFacts, checkPartition } from '../staggered/oracle.ts'
import { mustHeal } from './losses.ts'
import { followAdvice, type Mishap, restoreNodes } from './staggered-restore.ts'

const allOperations = Object.keys(operations) as Operation[]

export interface StaggeredPlan {
  /** What may happen between two backups. With null, all backups are taken at one moment. */
  readonly between: readonly Operation[] | null
  readonly mishap: Mishap
  /** Each producer has a transaction open in all backups but the last, which may have its abort and the next one. */
  readonly losesMarkers?: boolean
}

/** A scenario whose seed draws what `fixed` leaves open. */
export function staggeredBackups(fixed: Partial<StaggeredPlan> = {}): NodesScenario {
  return {
    name: 'nodes-staggered-backups',
    title:
      'four to six nodes are restored from backups with compaction, trims, erasure, moves and transactions between them',
    hasOwnClients: true,
    isUnhurried: true,
    rollsOften: true,
    rewritesSoon: true,
    storeShare: 0.25,
    roles: prng => Array.from({ length: prng.pick([4, 4, 5, 6]) }, () => 'both'),
    tuning: () => ({
      eraseWithinMs,
      compaction: { ...compactionSettings, silentMsMax: 1000, idleMs: 200 },
      offsetsRewriteBytesMin: 2000,
      journalBytes: 4 << 20,
    }),
    run: run => backUpAndRestore(run, { ...drawPlan(run), ...fixed }),
  }
}

export const staggeredBackupScenarios: readonly NodesScenario[] = [
  staggeredBackups(),
  {
    ...staggeredBackups({ between: ['transactions'], mishap: 'none' }),
    name: 'nodes-staggered-transactions',
    title: 'transactions run between the backups, so that partitions and coordinators are restored to different ones',
  },
  {
    ...staggeredBackups({ between: null }),
    name: 'nodes-simultaneous-backups',
    title: 'the same operations come before the backups, which are all taken at one moment',
  },
]

export const lostMarkers: NodesScenario = {
  ...staggeredBackups({ between: [], mishap: 'none', losesMarkers: true }),
  name: 'nodes-staggered-markers',
  title: 'only the last backup has the aborts of open transactions, so some partitions are restored without them',
}

/** Many runs have few kinds of operations, because those then recur, and a failure points to its cause. */
function drawPlan({ prng }: NodesRun): StaggeredPlan {
  const kinds = prng.pick([1, 3, allOperations.length])
  const between = kinds > 3 ? allOperations : Array.from({ length: kinds }, () => prng.pick(allOperations))
  return { between, mishap: prng.pick(['none', 'none', 'none', 'late node', 'crash', 'lost node'] as const) }
}

async function backUpAndRestore(run: NodesRun, { between, mishap, losesMarkers }: StaggeredPlan): Promise<void> {
  const { prng } = run
  if (run.bucket !== null) run.bucket.latencyMs = [0.2, 3]
  const workload = new Workload(run)
  await workload.begin()
  for (let left = prng.between(2, 7); left > 0; left--) await workload.perform(prng.pick(allOperations))
  // A node that starts with `--rolled-back` waits for all others, so none can be late or lost.
  const isSnapshot = (mishap === 'none' || mishap === 'crash') && prng.chance(0.5)
  const backups: NodeBackup[] = []
  const steps: string[] = []
  const order = run.shuffledNodeIds()
  for (const nodeIds of between === null ? [order] : order.map(nodeId => [nodeId])) {
    if (losesMarkers && nodeIds.includes(order[0] as number)) await nextTransactions(workload, false)
    if (losesMarkers && nodeIds.includes(order.at(-1) as number)) await nextTransactions(workload, prng.chance(0.7))
    for (let left = backups.length === 0 || losesMarkers ? 0 : prng.pick([0, 1, 1, 2, 3]); left > 0; left--) {
      const operation = prng.pick(between ?? [])
      await workload.perform(operation)
      run.count(`operations between backups: ${operation}`)
      steps.push(operation)
    }
    const engines = run.engines.filter(({ nodeId }) => nodeIds.includes(nodeId))
    const taking = () => Promise.all(engines.map(engine => backUp(run, engine, isSnapshot)))
    backups.push(...((await workload.must('a backup', taking)) ?? []))
    steps.push(`${isSnapshot ? 'SNAPSHOT' : 'BACKUP'} ${nodeIds}`)
    if (run.isBroken) return
  }
  for (const [i, newer] of backups.slice(1).entries()) countChanges(run, backups[i] as NodeBackup, newer)
  countShortfalls(run, backups)
  const victim = prng.pick(run.nodeIds)
  run.count(`restores from ${isSnapshot ? 'snapshots' : 'backups'}`)
  run.count(`restores with mishap: ${mishap}`)
  await restoreNodes(run, backups, mishap, victim)
  if (!run.isBroken) await checkRestore(workload, backups, mishap === 'late node' ? victim : null)
  const story = `${steps.join(', ')}; ${mishap === 'none' ? 'no mishap' : `${mishap} ${victim}`}`
  if (run.isBroken) run.anomalies.splice(1, 0, { kind: 'after', text: story, atMs: run.scheduler.nowMs })
}

/** Each producer aborts its open transaction, and begins another. */
function nextTransactions(workload: Workload, commits: boolean) {
  const { clients, producers } = workload
  const next = async (producer: (typeof producers)[number]) => {
    await clients.end(producer, false)
    await workload.transact(producer)
    // With version 1, a restore takes an unfinished commit for the outcome of the earlier transaction (docs/backup.md).
    if (commits && producer.version === 2) await clients.end(producer, true)
  }
  return workload.must('transactions', () => Promise.all(producers.slice(1).map(next)))
}

async function checkRestore(workload: Workload, backups: readonly NodeBackup[], late: number | null): Promise<void> {
  const { run, clients, producers } = workload
  const { history } = clients
  const chainsOf = (name: string) => {
    const [, topic = '', index] = /^(.*)-(\d+)$/.exec(name) ?? []
    const topicId = run.metadata?.byName.get(topic)
    return topicId === undefined ? '' : describeChains(run, backups, topicId, Number(index))
  }
  const ofGroups = () => chainsOf(`${offsetsTopicName}-0`)
  const ofTransactions = () => [0, 1].map(index => chainsOf(`${transactionTopicName}-${index}`)).join('\n')
  const stored = new Set([...(run.bucket?.objects.values() ?? [])].flatMap(({ bytes }) => marksIn(bytes)))
  const listed = await followAdvice(run, chainsOf)

  const restored = backups.filter(({ nodeId }) => run.machines.has(nodeId))
  // Only the metadata of the newest backup is sure to know what the store has.
  const knowsStore = late === null && restored.length === backups.length
  const facts: BackupFacts = {
    earliestMs: Math.min(...backups.map(({ beganMs }) => beganMs)),
    newestMs: Math.max(...backups.map(({ endedMs }) => endedMs)),
    holds: mark => restored.some(({ marks }) => marks.has(mark)) || (knowsStore && stored.has(mark)),
    covers: (partition, offset) =>
      restored.some(({ replicas }) =>
        replicas.get(partitionKey(partition))?.some(({ base, end }) => base <= offset && offset < (end ?? offset + 1)),
      ),
    isReported: (partition, offset) =>
      listed.some(({ name, start, end }) => name === nameOf(partition) && start <= offset && offset < end) ||
      (restored.length < backups.length && isRecordedAsLost(run, partition, offset)),
  }

  // The cluster continues from the newest metadata among the nodes that start in time.
  const deciding = restored.filter(({ nodeId }) => nodeId !== late)
  const metadataDueMs = Math.max(...deciding.map(({ caughtUpMs }) => caughtUpMs))
  const metadata = await workload.must('the listing of the metadata', () => clients.metadata())
  if (metadata === undefined) return
  for (const [key, changes] of history.metadata) {
    const found = metadata.get(key) ?? null
    const allowed = allowedValues(changes, metadataDueMs)
    if (allowed.includes(found)) run.count('restore: users, ACLs and topics checked')
    else run.broken('old metadata', `${key} is ${found}, and must be one of ${JSON.stringify(allowed)}`)
  }

  for (const producer of producers) await workload.must('a producer', () => clients.init(producer), ofTransactions)
  // A commit must not extend to the records of an earlier transaction whose marker was lost.
  for (const producer of run.prng.chance(0.5) ? producers : []) {
    const commit = () => workload.transact(producer).then(() => clients.end(producer, true))
    await workload.must('the first transaction', commit, ofTransactions)
  }
  const partitions = history.partitions.filter(({ topic, topicId }) => metadata.get(`topic ${topic}`) === topicId)
  const read = (partition: PartitionHistory) =>
    workload.must(
      `a consumer of ${nameOf(partition)}`,
      () => clients.read(partition),
      () => chainsOf(nameOf(partition)),
    )
  const findings = []
  for (const partition of partitions) {
    const shown = await read(partition)
    for (const { kind, text } of shown ? checkPartition(partition, shown, facts, what => run.count(what)) : [])
      findings.push({ kind, text: `${text} of ${nameOf(partition)}${chainsOf(nameOf(partition))}` })
  }
  const isHeld = ({ value }: Change) => facts.holds(value?.split(' ')[1] ?? '')
  for (const [group, changes] of history.commits) {
    const found = await workload.must('a group', () => clients.committed(group), ofGroups)
    const allowed = allowedValues(changes, facts.earliestMs, isHeld)
    if (found === undefined || allowed.includes(found)) run.count('restore: committed offsets checked')
    else {
      const text = `${group} has ${found}, and must have ${allowed[0]} or a later commit, in ${offsetsTopicName}-0`
      const isAborted = changes.some(
        ({ value, transaction }) => value === found && transaction?.end?.isCommit === false,
      )
      findings.push({ kind: isAborted ? 'aborted offset shows' : 'lost offset', text: text + ofGroups() })
    }
  }
  for (const { kind, text } of findings) run.broken(kind, text)
  await checkUse(workload, partitions, chainsOf)
  await mustHeal(run)
}

/** Whether the metadata has a gap or a cut at the offset, as the removal of a node leaves them. The nodes log both. */
function isRecordedAsLost(run: NodesRun, partition: PartitionHistory, offset: number): boolean {
  const { chain = [], cuts = [] } = run.metadata?.partition(partition) ?? {}
  const isInGap = chain.some(one => isGivenUp(one) && one.base <= offset && offset < (one.end as number))
  return isInGap || cuts.some(cut => cut.offset >= 0 && cut.offset <= offset)
}

/** Every partition must serve a new record, and each producer must commit records and an offset. */
async function checkUse(
  workload: Workload,
  partitions: readonly PartitionHistory[],
  chainsOf: (name: string) => string,
): Promise<void> {
  const { run, clients } = workload
  const sinceMs = run.scheduler.nowMs
  for (const producer of workload.producers) {
    const group = producer.transactionalId
    const found = await workload.must(`a new transaction of ${group}`, async () => {
      await clients.commit(group)
      await workload.transact(producer)
      await clients.end(producer, true)
      return clients.committed(group)
    })
    if (found !== undefined && found !== clients.history.commits.get(group)?.at(-1)?.value)
      run.broken('lost offset', `${group} has ${found} after a new transaction${chainsOf(`${offsetsTopicName}-0`)}`)
  }
  for (const partition of partitions) {
    const name = nameOf(partition)
    const writeAndRead = () => clients.writeSurely(partition, 1).then(() => clients.read(partition))
    const shown = await workload.must(`a new record in ${name}`, writeAndRead, () => chainsOf(name))
    const written = partition.writes.filter(({ sentMs, offset }) => sentMs >= sinceMs && offset !== null)
    const kept = written.filter(one => !one.isTombstone && (one.key === null || one.key.startsWith('key -')))
    const lost = kept.filter(
      one => shown?.some(({ mark, offset }) => mark === one.mark && offset === one.offset) === false,
    )
    if (lost.length > 0) run.broken('lost', `new offsets ${lost.map(one => one.offset)} of ${name}${chainsOf(name)}`)
  }
}
