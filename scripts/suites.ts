/** Which suite runs each test file. A suite has the name of its npm script; `test/suites.test.ts` checks that CI runs them all. */
import { globSync } from 'node:fs'
import { join, sep } from 'node:path'

export const root = join(import.meta.dirname, '..')

/** A file belongs to the first suite that has a pattern for it. */
export const suites: Readonly<Record<string, readonly string[]>> = {
  // Simulator runs, planted bugs, long random walks and the larger property tests. They need CPU time, and wait for nothing.
  simulated: [
    'sim/full/{forwarding,late-backup,losses,lost-tails,metadata-log,nodes,rebuilds,restore,sole-replicas,zones}.test.ts',
    'sim/full/{diskless,links,scenarios}/*.test.ts',
    'sim/cores/{clients,mutants/*,scenarios/*}.test.ts',
    'sim/single/{determinism,mutants,scenarios/short-journal,store-hours}.test.ts',
    'sim/large/restarts.test.ts',
    'test/backup-year.test.ts',
    'sim/tables/{run,writer,year}.test.ts',
    'sim/search/*-model.test.ts',
    'src/**/{walk,random-walk,soundness}.test.ts',
    'src/{raft/core,log/crash-recovery/recovery,cluster/control/sickness}.test.ts',
    'src/{chain/nonsense,cluster/snapshot,cluster/control/balancer,cluster/control/controller,node/peer-codec,queues/figures}.test.ts',
    'src/log/{flushing/forwarding,reading/read,segments/sparse-index}.test.ts',
    'src/log/journal/{group-commit-policy,journal,journal-replay}.test.ts',
    'src/objects/{directory-cache,object-reader}.test.ts',
    'src/formats/{schemas/json/format,tables/columns,tables/format}.test.ts',
    'src/platform/compute/decompress.test.ts',
    'src/wire/{frame,hostile,records}.test.ts',
    'src/clients/kafka/connections/damaged-responses.test.ts',
  ],
  // Whole engines and clusters in the test's process, through minutes of virtual time or seconds of real time.
  integration: [
    'src/**/cluster.test.ts',
    'src/broker/{broker,elastic,admin/broker-config-changes,relay/relay,relay/retries,request/long-responses,request/nearest-replica}.test.ts',
    'src/{config/min-insync,coordinator/groups/staged-offsets,link/link}.test.ts',
    'src/services/{activity/activity,tables/hold,queues/defaults,queues/dedup/deduplicator,queues/schedules/schedules,text/takes}.test.ts',
    'test/idle-entries.test.ts',
    'src/server/own-name.test.ts',
    'src/engine/{eraser,reassignments,remote-reads,replaced-disks,shrinking,stale-leader,stop-wait,trimmed-records,unknown-producers}.test.ts',
    'src/engine/{health/clock-skew,health/survival,integrity/integrity,partition/transactions}.test.ts',
    'src/engine/compaction/{catching-up,compaction,lag,tenant-pressure}.test.ts',
    'src/engine/tiering/{cleaner,local-retention,scrub,uploader}.test.ts',
    'src/embed/{broker,clock,failed-start,faults,queue,resets,stateless,users}.test.ts',
    'src/embed/{cluster/clients,tables/table,reruns/*}.test.ts',
    'src/clients/kafka/{consuming,groups,reading}/*.test.ts',
    'src/broker/{access/tenants,queues/fairness,records/idle-partitions,relay/moving-groups}.test.ts',
    'src/coordinator/{groups/moving-groups,state/state-log}.test.ts',
    'src/engine/{engine-topics,health/cluster-view,health/failing-tasks,partition/time-lookup,replication-throttles}.test.ts',
    'src/{link/verify/verify,services/queues/handles/handles,services/text/text-service}.test.ts',
    'src/server/{auth/generated-logins,http/exporter-metrics,net/connection}.test.ts',
    'test/{other-systems,request-memory,secrets-in-messages,small-batches,table-memory}.test.ts',
  ],
  // They start programs, or wait in real time.
  processes: [
    'test/{audit,ci-scripts,cli,downgrade,must-end,oauth-tokens,provider-proxy,table-writer,produce-order,registry*,released*,repeated-options,test-server}.test.ts',
    'src/server/data-dir/{last-writes,lock,take-data-dir}.test.ts',
    'src/platform/native/*.test.ts',
    'src/embed/queue-crashes.test.ts',
    'src/server/{net/unsent-bytes,peers/network,peers/tls-transport}.test.ts',
    'src/{cli/cluster/processes,platform/compute/compute,platform/disk/slow-removal,security/users}.test.ts',
  ],
  test: ['{src,sim}/**/*.test.ts', 'test/*.test.ts'],
  store: ['test/store/*.test.ts'],
  'other-stores': ['test/other-stores/*.test.ts'],
  clients: ['test/clients/*.test.ts'],
  console: ['test/console/*.test.ts'],
  site: ['test/site/*.test.ts'],
  upgrades: ['test/operations/*upgrade*.test.ts'],
  alerts: ['test/operations/alerts-*.test.ts'],
  operations: ['test/operations/*.test.ts'],
  kubernetes: ['test/kubernetes/*.test.ts'],
  degraded: ['test/degraded/*.test.ts'],
  packages: ['test/packages/*.test.ts'],
  image: ['test/image/*.test.ts'],
  windows: ['test/windows/*.test.ts'],
  kills: ['test/kills/*.test.ts'],
  'power-cuts': ['test/power-cuts/*.test.ts'],
  schemas: ['conformance/schemas/*.test.ts'],
  tables: ['conformance/tables/*.test.ts'],
  'any-language': ['conformance/any-language/*.test.ts'],
  producers: ['conformance/producers/*.test.ts'],
  applications: ['conformance/applications/*.test.ts'],
}

/** The suite of each test file, by its path from the root. */
export const suiteOf: ReadonlyMap<string, string> = new Map(
  Object.entries(suites)
    .reverse()
    .flatMap(([suite, patterns]) => globSync(patterns, { cwd: root }).map(file => [file, suite] as const)),
)

/** The test files at a path from the root, of any suite. */
export function filesAt(path: string): string[] {
  return [...suiteOf.keys()].filter(file => path === '' || file === path || file.startsWith(path + sep))
}

/** The files of `suite` at these paths. A path that has none of them stands for all its test files. */
export function select(suite: string, paths: readonly string[]): string[] {
  const selected = paths.flatMap(path => {
    const all = filesAt(path)
    const own = all.filter(file => suiteOf.get(file) === suite)
    return own.length > 0 ? own : all
  })
  return [...new Set(selected)].sort()
}
