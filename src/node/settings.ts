/** The timeouts and limits of a node in production. */
import { chainSettings } from '../chain/settings.ts'
import { defaultControllerSettings } from '../cluster/control/controller.ts'
import { defaultLivenessSettings } from '../cluster/control/liveness.ts'
import type { NodeSettings } from './ports.ts'

const mib = 1 << 20
const chain = chainSettings({
  // Effectively unlimited: the topic's configs set the segment size, and the broker enforces it.
  rollBytes: 2 ** 40,
  segmentBytesMax: 2 ** 40,
  // Long timeouts, because a live connection loses no messages and a busy disk can be slow.
  resendMs: 2_000,
  replicaTimeoutMs: 10_000,
})
if (chain === null) throw new Error('the settings of a node lie within their bounds')

export const nodeSettings: NodeSettings = {
  raft: {
    electionTicks: 10,
    heartbeatTicks: 2,
    sparesLearners: true,
    inflightMessagesMax: 64,
    inflightBytesMax: mib,
    appendBytesMax: mib,
    uncommittedBytesMax: 16 * mib,
    snapshotChunkBytes: mib,
    trailingEntries: 1000,
    waitingReadsMax: 1000,
  },
  chain,
  liveness: defaultLivenessSettings,
  controller: defaultControllerSettings,
  slowdown: { min: 1, max: 8 },
  tickMs: 5,
  raftTickMs: 50,
  controlMs: 50,
  proposeTimeoutMs: 500,
  snapshotEntries: 0,
  // Some tens of milliseconds of work.
  appliedAtOnceMax: 512,
}

/**
 * How long after its lease has expired a node considers itself partitioned. `electionMsMax` allows for a controller
 * election. `slownessMsMax` applies while all peers are connected, since the cluster may only be short of CPU time.
 */
export const electionMsMax = 2000
export const slownessMsMax = 10_000

export const proposeMs = 10_000
/** How long `catchUp` waits for the Raft leader, for example before the node reports a topic as unknown. */
export const catchUpMs = 1000
export const handOverMs = 5000
/** How long nodes restored from backups wait for all others, so that the node with the newest backup is elected. */
export const backupsMs = 10_000
