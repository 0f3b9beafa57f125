/** Serves `tidelog table`, on any node. A table has the ACLs of its topic's name, also when the topic is gone. */
import { Slots } from '../../base/concurrently.ts'
import { asError } from '../../base/errors.ts'
import { isFatal } from '../../base/faults.ts'
import type { TopicId } from '../../base/ids.ts'
import { outsideTenantHint } from '../../broker/access/acl-authorizer.ts'
import { type AccessRule, accessRules, permits, topicRules } from '../../broker/access/api-permissions.ts'
import { auditResult } from '../../broker/request/audit.ts'
import type { RequestContext } from '../../broker/request/context.ts'
import type { Storage } from '../../engine/api/storage.ts'
import type { TableStore } from '../../engine/api/table-store.ts'
import { type KafkaErrorName, kafkaErrors } from '../../wire/kafka-errors.ts'
import { deletedTopicsOf } from './deleted-topics.ts'
import { noWriter, storedFiguresOf, type TableFigures } from './figures.ts'
import { awaitTableWriterApi } from './messages.ts'
import { columnsOf, progressOf } from './metadata.ts'
import type { NodeTables } from './node-tables.ts'
import type { TableReports } from './reports.ts'
import { folderOf, listTables, nameLengthMax, readTable, removeTable } from './stored-tables.ts'

interface Named {
  readonly id: TopicId
  readonly name: string
}

const readsMax = 8
/** A writer may be waiting for the object store when it is stopped. */
const stopMsMax = 60_000

const coded = (error: KafkaErrorName, errorMessage: string | null) => ({ errorCode: kafkaErrors[error], errorMessage })
const noMajority = coded('REQUEST_TIMED_OUT', 'no majority of the nodes responds; try again')
const noStore = coded('INVALID_REQUEST', 'tables need an object store, and this broker was started without --store')
const noTable = (name: string) => coded('RESOURCE_NOT_FOUND', `there is no table ${name.slice(0, 250)}`)
const reasonOf = (error: unknown) => (isFatal(error) ? Promise.reject(error) : asError(error).message)

export async function describeTables(name: string | null, context: RequestContext, reports: TableReports) {
  const { storage, access } = context.deps
  const refusal = name === null ? null : refuseAccess(context, accessRules.metadata, name)
  if (refusal !== null) return { ...refusal, tables: [] }
  const store = storage.tiering?.tables
  if (store === undefined) return { ...noStore, tables: [] }
  if (!(await storage.catchUp())) return { ...noMajority, tables: [] }
  const { all, failure } = await findTables(storage, store, name)
  const seen = all.filter(table => permits(access, context.principal, accessRules.metadata, table.name))
  if (seen.length === 0 && failure !== null) return { ...coded('UNKNOWN_SERVER_ERROR', failure), tables: [] }
  if (seen.length === 0 && name !== null) return { ...noTable(name), tables: [] }
  const deleted = new Map(deletedTopicsOf(storage, context.deps.configs).map(topic => [topic.id, topic]))
  const writers = await reports.of(seen.flatMap(({ id }) => storage.topicById(id) ?? deleted.get(id) ?? []))
  const reads = new Slots(readsMax)
  const describing = seen.map(table =>
    reads.use(() =>
      describeTable(table, context, { store, failure, writer: writers.get(table.id), isDetailed: name !== null }),
    ),
  )
  return { ...coded('NONE', null), tables: await Promise.all(describing) }
}

/** After a restore, the store may have tables that the metadata lacks. `failure` says why the store was not listed. */
async function findTables(storage: Storage, store: TableStore, name: string | null) {
  const found = new Map<TopicId, Named>()
  for (const [id, record] of storage.metadata.current?.tables.records ?? []) found.set(id, { id, name: record.name })
  const addStored = async () => {
    for await (const { id, name: start, folder } of listTables(store, name ?? '')) {
      if (found.has(id)) continue
      const table = start.length < nameLengthMax ? null : await readTable(store, folder)
      found.set(id, { id, name: table === null ? start : progressOf(table.metadata).topic })
    }
  }
  const failure = await addStored().then(() => null, reasonOf)
  return { all: [...found.values()].filter(table => table.name === (name ?? table.name)), failure }
}

async function describeTable(
  { id, name }: Named,
  { deps: { storage, access }, principal }: RequestContext,
  given: { store: TableStore; failure: string | null; writer: TableFigures | undefined; isDetailed: boolean },
) {
  const { store, failure, writer, isDetailed } = given
  const folder = folderOf(store, { id, name })
  const read = failure ?? (await readTable(store, folder).catch(reasonOf))
  const table = typeof read === 'string' ? null : read
  const topic = storage.topicById(id)
  const isRemoving = storage.metadata.current?.tables.records.get(id)?.isRemoving
  const location = store.urlOf(folder.slice(0, -1))
  const former = table?.metadata.location ?? location
  const remedy = topic === undefined ? 'copy its folder there' : 'set tidelog.table=true until its writer has run'
  const moved =
    former === location ? null : `the store has moved, and readers look for its files at ${former}; ${remedy}`
  const detailed = isDetailed ? table?.metadata : undefined
  const progress = detailed && progressOf(detailed)
  return {
    ...noWriter,
    ...storedFiguresOf(null),
    ...writer,
    ...(table && storedFiguresOf(table)),
    name,
    topicId: id,
    state: isRemoving ? 'removing' : topic === undefined ? 'topic deleted' : topic.settings.table ? 'on' : 'off',
    location,
    problem: writer?.problem ?? (typeof read === 'string' ? read : moved),
    columns: (detailed ? columnsOf(detailed).fields : []).map(({ name, type }) => ({
      name,
      type: typeof type === 'string' ? type : type.type,
    })),
    gaps: progress?.gaps ?? [],
    // The error may quote a record.
    lastError: permits(access, principal, topicRules.read, name) ? (progress?.lastError ?? null) : null,
  }
}

/**
 * The metadata marks the table first, so that a topic whose config is turned on again does not get a writer while the
 * files are deleted. A removal that has failed keeps the mark, and can be repeated.
 */
export async function remove(
  { name, topicId }: { readonly name: string; readonly topicId: TopicId },
  context: RequestContext,
  tables: NodeTables,
) {
  const { storage } = context.deps
  const refusal = refuseAccess(context, accessRules.deleteTopics, name)
  if (refusal !== null) return refusal
  const store = storage.tiering?.tables
  if (store === undefined) return noStore
  if (!(await storage.catchUp())) return noMajority
  const { all, failure } = await findTables(storage, store, name)
  if (failure !== null) return coded('UNKNOWN_SERVER_ERROR', failure)
  if (!all.some(({ id }) => id === topicId)) return noTable(name)
  if (!(await store.confirmOwnership()))
    return coded('INVALID_REQUEST', 'this cluster cannot confirm that it owns the object store; nothing was deleted')
  const change = (action: string) => storage.metadata.decide({ do: 'changeTable', topicId, name, action, bytes: 0 })
  const begun = await change('beginRemoval')
  if (begun?.ok === false) return coded('INVALID_REQUEST', begun.message)
  const why =
    begun === null
      ? 'the controller does not respond'
      : ((await whyStillWritten(topicId, context, tables)) ??
        (await removeTable(store, folderOf(store, { id: topicId, name })).then(() => null, reasonOf)) ??
        ((await change('endRemoval')) === null ? 'the controller does not respond' : null))
  auditResult(context, { event: 'table removed', topic: name, topicId }, why === null ? 'NONE' : 'REQUEST_TIMED_OUT')
  return why === null ? coded('NONE', null) : coded('UNKNOWN_SERVER_ERROR', `${why}; repeat the command to finish`)
}

/** Waits until the table's writer has ended. It asks all nodes, because the writer may have run on any of them. */
async function whyStillWritten(topicId: TopicId, { deps }: RequestContext, tables: NodeTables) {
  const { storage, forwarder } = deps
  const others = storage.nodes().filter(({ nodeId, isUp }) => isUp && nodeId !== storage.nodeId)
  const [responses] = await Promise.all([
    forwarder.askOthers(awaitTableWriterApi, { topicId }, stopMsMax),
    tables.whenStopped(topicId),
  ])
  const silent = others.find(({ nodeId }) => responses.get(nodeId)?.errorCode !== kafkaErrors.NONE)
  return silent === undefined ? null : `node ${silent.nodeId} does not confirm that it has stopped writing the table`
}

function refuseAccess({ deps: { access }, principal }: RequestContext, rule: AccessRule, name: string) {
  if (access.check(principal, rule, name)) return null
  return coded(
    rule.refusal,
    `that needs ${rule.operation} on the topic.${outsideTenantHint(access, principal, rule, name)}`,
  )
}
