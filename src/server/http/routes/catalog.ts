/**
 * The read-only Iceberg REST catalog. The routes follow Iceberg's API, so the OpenAPI file leaves them out.
 *
 * The namespace `topics` has every table. Clients split a name at its dots, so the topic `acme.orders` is also the table
 * `orders` of the namespace `topics.acme`. Such namespaces are not listed, or every table would appear twice.
 */
import { asError } from '../../../base/errors.ts'
import { isFatal } from '../../../base/faults.ts'
import { topicRules } from '../../../broker/access/api-permissions.ts'
import type { Topic } from '../../../engine/api/storage.ts'
import { folderOf, readTable } from '../../../services/tables/stored-tables.ts'
import { HttpProblem } from '../problem.ts'
import type { ReadCall, ReadRoute } from '../route.ts'
import type { CallerView } from '../subject.ts'

const root = 'topics'
/** Iceberg's separator, and the dot that some clients send in its place. */
const separators = new RegExp(`[.${String.fromCharCode(0x1f)}]`)

const namespaces = '/v1/{prefix}/namespaces'
const existing = [`${namespaces}/{namespace}`, `${namespaces}/{namespace}/tables/{table}`]
const endpoints = [
  ...[namespaces, `${namespaces}/{namespace}/tables`, ...existing].map(path => `GET ${path}`),
  ...existing.map(path => `HEAD ${path}`),
]

const route = (run: (seen: CallerView, call: ReadCall) => unknown): ReadRoute => ({
  rule: { open: 'listing a table needs Describe on its topic, and loading it needs Read' },
  run: async (seen, call) => run(seen, call),
})

export const catalogRoutes = {
  'GET /iceberg/v1/config': route(() => ({ defaults: {}, overrides: {}, endpoints })),
  'GET /iceberg/v1/namespaces': route(async (seen, { query: { parent } }) => {
    if (!parent) return { namespaces: [[root]] }
    await namespaceOf(seen, String(parent))
    return { namespaces: [] }
  }),
  'GET /iceberg/v1/namespaces/:namespace': route(async (seen, { params: { namespace } }) => ({
    namespace: (await namespaceOf(seen, namespace)).namespace,
    properties: {},
  })),
  'GET /iceberg/v1/namespaces/:namespace/tables': route(async (seen, { params: { namespace: text } }) => {
    const { namespace, names } = await namespaceOf(seen, text)
    return { identifiers: names.map(name => ({ namespace, name })) }
  }),
  'GET /iceberg/v1/namespaces/:namespace/tables/:name': route(loadTable),
}

async function namespaceOf(seen: CallerView, text = '') {
  const namespace = text.split(separators)
  const prefix = [...namespace.slice(1), ''].join('.')
  // Catch up first, because a table may be new. Without a controller, this node lists the tables that it knows.
  await seen.engine().catchUp()
  const topics = seen.gateway().topics()
  const names = topics.flatMap(topic =>
    topic.name.startsWith(prefix) && hasTable(seen, topic) ? topic.name.slice(prefix.length) : [],
  )
  if (namespace[0] === root && (prefix === '' || names.length > 0)) return { namespace, names }
  throw new HttpProblem('UNKNOWN_NAMESPACE', `there is no namespace ${shown(namespace.join('.'))}`, inRoot)
}

const hasTable = (seen: CallerView, { id }: Topic) =>
  seen.engine().metadata.current?.tables.records.get(id)?.isRemoving === false

async function loadTable(seen: CallerView, { params: { namespace = '', name: last } }: ReadCall) {
  const [first, ...parts] = namespace.split(separators)
  const name = [...parts, last].join('.')
  const missing = (hint: string) => new HttpProblem('UNKNOWN_TABLE', `there is no table ${shown(name)}`, hint)
  if (first !== root) throw missing(inRoot)
  const gateway = seen.gateway()
  const found = await gateway.find(name)
  // A denied topic is a 404 too: Spark finds the snapshots of `orders` only after a 404 for `orders.snapshots`.
  if (found.error === 'UNKNOWN_TOPIC_OR_PARTITION' || found.error === 'TOPIC_AUTHORIZATION_FAILED')
    throw missing('the client may describe no topic of that name')
  if (found.error !== 'NONE') throw new HttpProblem('UNAVAILABLE', found.message, 'try again in a moment')
  const { topic } = found
  if (gateway.refusal(topicRules.read, name) !== null) {
    const message = `${gateway.principal()} is not authorised for the table ${name}`
    throw new HttpProblem('NOT_ALLOWED', message, 'it needs an ACL that allows READ on the topic')
  }
  if (!hasTable(seen, topic)) await seen.engine().catchUp()
  if (seen.engine().metadata.current?.tables.records.get(topic.id)?.isRemoving)
    throw missing("it is being removed; if 'tidelog table rm' has failed, repeat it with tidelog.table=false")
  if (!hasTable(seen, topic)) throw missing('set tidelog.table=true on the topic')
  const tables = seen.engine().tiering?.tables
  if (tables === undefined)
    throw new HttpProblem('UNAVAILABLE', 'this node has no object store', 'start it with --store')
  const table = await readTable(tables, folderOf(tables, topic)).catch(error => {
    if (isFatal(error)) throw error
    throw new HttpProblem('UNAVAILABLE', `the table cannot be read: ${asError(error).message}`, seeInfo)
  })
  if (table === null) throw missing(`its first version has not been written; ${seeInfo}`)
  return { 'metadata-location': table.location, metadata: table.metadata, config: {} }
}

const inRoot = `the tables are in the namespace ${root}`
const seeInfo = "'tidelog table info' says more"
const shown = (name: string) => `'${name.slice(0, 250)}'`
