/**
 * `tidelog start --shards N`: runs one process for each shard, under the same supervisor as local clusters. Errors that
 * every shard would hit are reported here, before any shard starts. The shards write to this process's standard error,
 * and each log line names its node.
 */
import { randomBytes, randomInt } from 'node:crypto'
import { exitCodes, TidelogError } from '../../base/errors.ts'
import { loadIdentity, type NodeIdentity } from '../../cluster/identity.ts'
import { nodeClock } from '../../platform/clock.ts'
import { nodeDisk } from '../../platform/disk/disk.ts'
import { mustHaveTokenKeys } from '../../server/auth/users.ts'
import { checkDisk, type DiskLabel, labelsOf } from '../../server/data-dir/disks.ts'
import { checkJournalStore } from '../../server/data-dir/journal-store.ts'
import { lockDataDir } from '../../server/data-dir/lock.ts'
import { takeDataDir } from '../../server/data-dir/take-data-dir.ts'
import { type Logger, openLog } from '../../server/logging/log.ts'
import {
  environmentOfShard,
  firstNodeIdOf,
  type Machine,
  portsOfShard,
  portsProblem,
  type ShardAssignment,
  settingsOfShard,
} from '../../server/settings/shards.ts'
import type { Settings } from '../../server/settings/types.ts'
import { makeCertificate } from '../../server/tls/make-certificate.ts'
import { firstFreePort, tryPort } from '../cluster/ports.ts'
import { ownProgram, runProcesses } from '../cluster/processes.ts'
import { write } from '../terminal/output.ts'
import { say } from '../terminal/say.ts'
import { onStopSignals } from '../terminal/stop-signal.ts'
import { readyLineOf } from './ready-line.ts'
import { refusalIn } from './refusal.ts'

/** Returns the exit code after all shards have exited. */
export async function startShards(settings: Settings, warnings: readonly string[]): Promise<number> {
  const log = (await openLog(settings.logLevel, process.stderr.isTTY)).child({ component: 'shards' })
  for (const warning of warnings) log.warn({ component: 'settings' }, warning)
  const labels = await labelsOf(settings.disks ?? [])
  const places = await settleMachine(settings, labels, log)
  const words = [...ownProgram(), ...process.argv.slice(2)] as [string, ...string[]]
  // Shards that join a cluster may not have node ids yet, so they are numbered from 1.
  const isJoining = settings.cluster !== null
  const numberOf = (place: ShardAssignment) =>
    isJoining ? place.index + 1 : settingsOfShard(settings, place).cluster!.nodeId
  const byNode = new Map(places.map(place => [numberOf(place), place]))
  const spare = isJoining ? settings.shards - 1 : Math.floor((settings.shards - 1) / 2)
  const readyLines = new Map<number, string>()
  const refusals = new Set<string>()
  let wasWhole = false
  const exitCode = await runProcesses(
    {
      commands: new Map([...byNode.keys()].map(node => [node, words])),
      restarts: true,
      // Once the disks have been used, tolerate shards that cannot start, because their disks may have failed since.
      // Shards that form their own cluster still need a majority.
      mayLack: labels.some(label => label !== null) ? spare : 0,
      environmentOf: node => ({ ...process.env, ...environmentOfShard(byNode.get(node) as ShardAssignment) }),
      onLine: null,
      onReady: (node, line) => readyLines.set(node, line),
      onMessage: message => {
        const why = refusalIn(message)
        if (why === null || refusals.has(why)) return
        refusals.add(why)
        say(why)
      },
      // If a shard's startup error was already printed, the supervisor's messages add nothing.
      say: text => (wasWhole || refusals.size === 0 || settings.disks !== undefined) && log.warn(text),
      onStarted: pids => log.info({ processes: Object.fromEntries(pids) }, 'each shard has its process'),
      onWhole: again => {
        wasWhole = true
        refusals.clear()
        if (again) return log.info('all shards are ready again')
        const lines = [...byNode.keys()].flatMap(node => readyLines.get(node) ?? [])
        write(`${readyLineOf(lines, settings.disks?.join(',') ?? settings.dataDir)}\n`).catch(() => undefined)
      },
    },
    ask => onStopSignals(ask),
  )
  if (exitCode === exitCodes.ok) log.info('stopped')
  return exitCode
}

/**
 * Checks the disks, files and ports of this machine, and returns each shard's index, node id and peer ports. Throws on
 * any problem that would keep a shard from starting.
 */
async function settleMachine(
  settings: Settings,
  labels: readonly (DiskLabel | null)[],
  log: Logger,
): Promise<readonly ShardAssignment[]> {
  const { dataDir, acceptDataLoss, restore, shards, nodeId: given, disks, journalDir } = settings
  checkJournalStore(settings)
  for (const [index, label] of labels.entries())
    if (label !== null) await checkDisk(disks![index]!, { index, count: shards })
  // Read the node id from the label file of any disk, because the first disk may be the one that has failed.
  const known = labels.find(label => label !== null)
  if (settings.cluster === null && (known?.nodeId ?? 0) < 0)
    throw new TidelogError('CONFIG', 'these data directories have joined a cluster; start with --join.')
  const options = { acceptDataLoss, restore: restore !== false, shards, journalDir, warn: () => undefined }
  // Lock the data directory during these checks, so that they do not disturb a process that is using it. The lock is
  // released before the shards start.
  const lock = await (known === undefined
    ? takeDataDir(dataDir, { ...options, disk: disks ? { index: 0, count: shards } : null })
    : lockDataDir(disks![known.index]!))
  let identity: NodeIdentity | null
  try {
    identity = known === undefined ? await loadIdentity(nodeDisk(dataDir)) : null
    if (settings.makesCertificate) await makeCertificate(settings, log)
    await mustHaveFiles(settings, log)
  } finally {
    await lock.release()
  }
  const nodeId = given?.isRequired ? given.nodeId : (firstNodeIdOf(known) ?? identity?.nodeId ?? given?.nodeId ?? 1)
  const placesWith = (machine: Machine) => Array.from({ length: shards }, (_, index) => ({ ...machine, index }))
  const secret = randomBytes(32).toString('hex')
  const draft = placesWith({ nodeId, secret, peerPorts: Array<number>(shards).fill(0) })
  const each = draft.map(place => settingsOfShard(settings, place))
  const problem = portsProblem(each)
  if (problem !== null) throw new TidelogError('CONFIG', problem)
  const wanted = each.flatMap(portsOfShard)
  for (const port of wanted) await tryPort(port)
  return placesWith({
    nodeId,
    secret,
    peerPorts: await findPeerPorts(settings, new Set(wanted.map(({ port }) => port))),
  })
}

/** Throws `CONFIG` if the certificates, keys or tokens that all shards share are unreadable or invalid. */
async function mustHaveFiles(settings: Settings, log: Logger): Promise<void> {
  // Log nothing here, because each shard logs its own messages about these files.
  const silent = log.child({}, { level: 'silent' })
  for (const tls of new Set([settings.tls, ...(settings.listeners ?? []).map(listener => listener.tls)])) {
    if (tls === null) continue
    const { TlsCredentials } = await import('../../server/tls/credentials.ts')
    const credentials = await TlsCredentials.open(tls, nodeClock, silent)
    credentials.close()
  }
  await mustHaveTokenKeys(settings)
}

/** Peer ports start this far above the first Kafka port, in the gap before the next shard's ports. */
const abovePort = 50

/**
 * Chooses the shards' peer ports. They stay fixed while this process runs, so they are not ephemeral ports, which the
 * OS could give to another program while a shard restarts.
 */
async function findPeerPorts({ port, shards }: Settings, taken: ReadonlySet<number>): Promise<number[]> {
  const found: number[] = []
  let next = port === 0 ? randomInt(10_000, 19_000) : port + abovePort
  while (found.length < shards) {
    found.push(await firstFreePort({ host: 'localhost', port: next, portOption: 'port' }, taken))
    next = found.at(-1)! + 1
  }
  return found
}
