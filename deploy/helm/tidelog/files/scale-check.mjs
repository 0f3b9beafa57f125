// Fails if the new number of pods leaves out a node that the cluster still needs.
import { spawnSync } from 'node:child_process'
import { lookup } from 'node:dns/promises'

const [name, domain, count] = process.argv.slice(1)
const replicas = Number(count)
const exec = `kubectl -n ${domain.split('.')[0]} exec ${name}-0 -- tidelog`

const info = spawnSync('tidelog', ['cluster', 'info', '--output', 'json'], { encoding: 'utf8', timeout: 60_000 })
if (info.status === 0) {
  const { nodes, drains } = JSON.parse(info.stdout)
  const needed = nodes.filter(({ id }) => id >= replicas && !drains.some(one => one.node === id && one.removable))
  const steps = needed.map(({ id }) => `  ${exec} cluster drain ${id} --wait`)
  if (replicas < 3 && nodes.length > replicas) refuse('a cluster needs its first three pods.')
  if (needed.length > 0) refuse('it stops nodes that are not drained. Run this first, and then try again:', ...steps)
} else if (await mayStopPods()) {
  // Any other change passes, because it may be the first install, or repair the cluster.
  refuse('the cluster does not say whether the last pods are drained.', info.stderr)
}

async function mayStopPods() {
  const service = `${name}-nodes.${domain}`
  const podsAt = host =>
    lookup(host, { all: true }).then(
      addresses => addresses.length,
      ({ code }) => (code === 'ENOTFOUND' ? 0 : Number.POSITIVE_INFINITY),
    )
  return (await podsAt(`${name}-${replicas}.${service}`)) > 0 || (await podsAt(service)) > replicas
}

function refuse(...lines) {
  console.error(`replicas=${replicas} is refused: ${lines.join('\n')}`)
  console.error('allow.scaleDownWithoutDrain=true skips this check, and can make records unreadable.')
  process.exit(1)
}
