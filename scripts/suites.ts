/** Which suite runs each test file. A suite has the name of its npm script; `test/suites.test.ts` checks that CI runs them all. */
import { globSync } from 'node:fs'
import { join, sep } from 'node:path'

export const root = join(import.meta.dirname, '..')

/** A file belongs to the first suite that has a pattern for it. */
export const suites: Readonly<Record<string, readonly string[]>> = {
  // Simulator runs, planted bugs and long random walks. They need CPU time, and wait for nothing.
  simulated: [
    'src/sim/full/{forwarding,losses,metadata-log,nodes,rebuilds,sole-replicas,zones}.test.ts',
    'src/sim/full/{diskless,links,scenarios}/*.test.ts',
    'src/sim/cores/{mutants,scenarios}/*.test.ts',
    'src/sim/single/{determinism,mutants,store-hours}.test.ts',
    'src/sim/large/restarts.test.ts',
    'src/sim/tables/{run,year}.test.ts',
    'src/sim/search/*-model.test.ts',
    'src/**/{walk,random-walk,soundness}.test.ts',
    'src/{raft/core,log/recovery/recovery,cluster/control/sickness}.test.ts',
  ],
  // Whole engines and clusters in the test's process, through minutes of virtual time or seconds of real time.
  integration: [
    'src/**/cluster.test.ts',
    'src/broker/{broker,elastic,admin/broker-config-changes,relay/relay,relay/retries,request/long-responses,request/nearest-replica}.test.ts',
    'src/{config/min-insync,coordinator/groups/staged-offsets,link/differences,link/link}.test.ts',
    'src/services/{activity/activity,tables/hold,queues/dedup/deduplicator,queues/schedules/schedules,text/takes}.test.ts',
    'test/idle-entries.test.ts',
    'src/server/own-name.test.ts',
    'src/engine/{eraser,reassignments,remote-reads,replaced-disks,shrinking,stale-leader,stop-wait,trimmed-records,unknown-producers}.test.ts',
    'src/engine/{health/clock-skew,health/survival,integrity/integrity,partition/transactions}.test.ts',
    'src/engine/compaction/{catching-up,compaction,lag,tenant-pressure}.test.ts',
    'src/engine/tiering/{cleaner,local-retention,scrub,uploader}.test.ts',
    'src/embed/{broker,clock,failed-start,lag,queue,resets,stateless,users}.test.ts',
    'src/embed/{tables/table,reruns/under-faults}.test.ts',
  ],
  // They start programs, or wait in real time.
  processes: [
    'test/{audit,cli,downgrade,must-end,oauth-tokens,provider-proxy,table-writer,produce-order,registry*,released*,repeated-options,test-server}.test.ts',
    'src/server/data-dir/{last-writes,lock,take-data-dir}.test.ts',
    'src/platform/native/*.test.ts',
    'src/embed/queue-crashes.test.ts',
    'src/server/{net/file-responses,net/unsent-bytes,peers/network,peers/tls-transport}.test.ts',
    'src/{cli/cluster/processes,platform/compute/compute,platform/disk/slow-removal,security/users}.test.ts',
  ],
  test: ['src/**/*.test.ts', 'test/*.test.ts'],
  store: ['test/store/*.test.ts'],
  'other-stores': ['test/other-stores/*.test.ts'],
  clients: ['test/clients/*.test.ts'],
  console: ['test/console/*.test.ts'],
  site: ['test/site/*.test.ts'],
  upgrades: ['test/operations/*upgrade*.test.ts'],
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
