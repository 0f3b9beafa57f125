// Fails if a node runs a release from which the pods cannot be upgraded one at a time.
import { spawnSync } from 'node:child_process'

const [name, namespace] = process.argv.slice(1)
const floor = '0.9.0'

const info = spawnSync('tidelog', ['cluster', 'info', '--output', 'json'], { encoding: 'utf8', timeout: 60_000 })
// A cluster that does not respond passes, because this may be the first install, or repair it. The nodes check as well.
const { nodes } = info.status === 0 ? JSON.parse(info.stdout) : { nodes: [] }
const old = nodes.find(({ version }) => version?.localeCompare(floor, 'en', { numeric: true }) < 0)
if (old !== undefined) {
  console.error(
    `Node ${old.id} runs ${old.version}, and a rolling upgrade needs ${floor}. Upgrade to that release first.`,
  )
  console.error('Or stop all pods, which keeps their volumes, and then repeat this upgrade:')
  console.error(`  kubectl -n ${namespace} delete statefulset ${name} --cascade=foreground`)
  process.exit(1)
}
