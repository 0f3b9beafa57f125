/** Which suites of `.ci/full` a change to a file calls for. */
import { matchesGlob, normalize } from 'node:path'
import { filesAt, suiteOf } from './suites.ts'

/** A file calls for the suites of every row that has a pattern for it. */
export const subjects: readonly (readonly [patterns: readonly string[], suites: string])[] = [
  [['src/**', 'test/support/**', 'test/released/**'], 'integration simulated processes'],

  // Storage
  [['src/log/**', 'src/{io,platform/disk,server/data-dir}/**'], 'sim kills power-cuts clients'],
  [['src/log/{segments,reading,flushing,compaction,repair}/**'], 'history history-20gb'],
  [
    ['src/{log,engine}/compaction/**', 'src/coordinator/transactions/**'],
    'sim sim-nodes transactions transactions-cluster applications',
  ],
  [
    [
      'src/{objects,restore/from-store,platform/store,engine/tiering,engine/rewriting}/**',
      'src/restore/{replacements,backup/point-in-time}.ts',
    ],
    'store other-stores sim sim-nodes clients',
  ],
  [
    ['src/{engine/diskless,restore/stateless,restore/from-store,objects/diskless}/**'],
    'sim sim-nodes kills-stateless conformance-stateless',
  ],
  [['src/platform/native/**'], 'sanitizers kills packages'],

  // Clusters
  [['src/{raft,chain,cluster,node}/**'], 'sim-cluster search sim-nodes kills-cluster'],
  [['src/engine/**'], 'sim-nodes'],
  [['src/{restore,engine/health,engine/integrity,server/peers}/**'], 'sim-nodes kills-cluster operations clients'],
  [['src/node/conditions/**', 'src/cluster/control/sickness.ts'], 'degraded'],
  [['src/{cluster/control,node/joining,restore/rejoin}/**'], 'sim-cluster sim-large kills-elastic operations'],
  [
    ['src/node/peer-*.ts', 'src/cluster/state/**', 'src/base/feature-levels.ts', 'src/broker/internal/**'],
    'operations upgrades',
  ],
  // Work and state that grow with topics, partitions, ACLs or clients.
  [['src/{cluster/state,coordinator,broker/access,server/net}/**'], 'large sim-year'],

  // Kafka's protocol
  [['src/{wire,broker,coordinator,server/kafka,server/net}/**'], 'clients conformance conformance-cluster kafka-tests'],
  [['src/{log/producers,engine/partition,broker/records}/**'], 'sim sim-nodes producers'],
  [['src/broker/relay/**'], 'sim-nodes producers conformance-one-address applications'],
  [
    ['src/{coordinator/groups,queues,*/queues,*/queue}/**'],
    'sim-nodes new-groups new-groups-cluster transactions clients operations',
  ],
  [['src/clients/{kafka,shared}/**'], 'sim-client client-on-kafka clients conformance producers packages'],

  // Features and tools
  [['src/{link,services/links}/**'], 'sim-nodes operations'],
  [['src/{embed,cli/embedded-server}/**', 'languages/**'], 'any-language packages'],
  [['{src,conformance}/nestjs/**', 'src/clients/queue/**'], 'packages'],
  [['src/*/tables/**'], 'sim-tables tables'],
  [['src/cli/backup*/**'], 'sim-backups operations'],
  [['src/{*/schemas,services/registry}/**'], 'schemas'],
  [['src/{security,server,services,config,cli}/**'], 'clients operations'],
  [['src/{console,server/http}/**'], 'console'],
  [['src/engine/health/**', 'src/server/http/*metrics.ts', 'deploy/prometheus/**'], 'alerts'],
  [['deploy/**', 'src/node/formation.ts', 'src/engine/stop-wait.ts'], 'kubernetes operations'],
  [
    [
      'package*.json',
      'Dockerfile',
      'examples/**',
      'scripts/{bundle,prepare,release,client-packages,wheel,build-add-ons,crate-licenses}.*',
    ],
    'packages image',
  ],
  [['package.json', 'bin/*', 'src/{platform/disk,server/data-dir}/**'], 'windows'],
  // Tests type the commands of the manual, and run its programs.
  [['README.md', 'docs/*.md'], 'clients operations'],
  [['site/**', 'scripts/site-pages.ts'], 'site'],

  // Test programs
  [
    ['sim/**', 'src/io/testing/**'],
    'simulated sim sim-cluster sim-nodes sim-client sim-large sim-year sim-tables search',
  ],
  [['test/kills/**'], 'kills kills-cluster kills-elastic kills-stateless'],
  [['test/sanitizers/**'], 'sanitizers'],
  [['conformance/{harness,scenarios,c,go,java,javascript,python,streams,kafka-tools,tidelog-kafka}/**'], 'conformance'],
  [['conformance/kafka-tests/**'], 'kafka-tests'],
  [['bench/interfaces.ts', 'bench/interfaces/**'], 'clients'],
  [['bench/large/**'], 'large'],
  [['bench/history/**'], 'history'],
]

/** Each suite with the first file that calls for it. `npm test` is left out, because every change needs it. */
export function affectedSuites(files: readonly string[]): Map<string, string> {
  const affected = new Map<string, string>()
  for (const file of files) {
    for (const suite of suitesFor(file)) if (suite !== 'test' && !affected.has(suite)) affected.set(suite, file)
  }
  return affected
}

function suitesFor(file: string): string[] {
  const own = suiteOf.get(normalize(file))
  // The suite `kills` runs only some of its folder's tests.
  if (own !== undefined && own !== 'kills') return [own]
  const rows = subjects.filter(([patterns]) => patterns.some(pattern => matchesGlob(file, pattern)))
  const folder = /^(?:test|conformance)\/[^/]+(?=\/)/.exec(file)?.[0]
  const testsBeside = folder === undefined ? [] : filesAt(normalize(folder))
  return [...rows.flatMap(([, suites]) => suites.split(' ')), ...testsBeside.flatMap(test => suiteOf.get(test) ?? [])]
}
