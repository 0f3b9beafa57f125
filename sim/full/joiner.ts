/**
 * A machine with an empty disk that requests a node id from the cluster, as `tidelog start --join` does. Both sides run
 * production code.
 */
import { TidelogError } from '../../src/base/errors.ts'
import type { DiskId, NodeId } from '../../src/base/ids.ts'
import type { Prng } from '../../src/base/prng.ts'
import { loadIdentity, type NodeIdentity } from '../../src/cluster/identity.ts'
import { MemoryDisk } from '../../src/io/testing/disk.ts'
import { FileSystem } from '../../src/io/testing/file-system.ts'
import { admit } from '../../src/node/joining/admission.ts'
import { type ContactResponse, joiningDiskId, saveAdmission, untilAdmitted } from '../../src/node/joining/join.ts'
import { anyNode } from '../../src/wire/peer-join.ts'
import { formatError } from '../single/world.ts'
import type { Scheduler } from '../testing/scheduler.ts'
import type { Machine } from './machine.ts'

const silent = { is: 'silent', why: 'no response' } as const
const responseMsMax = 5_000

/** What a joiner needs of the simulated cluster. */
interface JoinedCluster {
  readonly prng: Prng
  readonly scheduler: Scheduler
  readonly nodeIds: readonly number[]
  machine(nodeId: number): Machine
  sleep(ms: number): Promise<void>
  broken(kind: 'no start', text: string): void
}

export class Joiner {
  readonly files = new FileSystem()
  /** Null until the identity is durable. */
  identity: NodeIdentity | null = null
  /** The reason, if the cluster has permanently rejected this machine. */
  refusal: string | null = null
  /** Counts its disk operations, requests and responses: a fault may come after any of them. */
  steps = 0
  /** Every id that a node has granted it, also in responses that were lost. */
  readonly granted = new Set<NodeId>()
  /** The node that received the last join request. */
  asked: number | null = null
  readonly #cluster: JoinedCluster
  readonly #prng: Prng
  readonly #wanted: NodeId
  #incarnation: { readonly disk: MemoryDisk; isOver: boolean } | null = null

  /** `wanted` is the value of `--node-id`. */
  constructor(cluster: JoinedCluster, wanted = anyNode) {
    this.#cluster = cluster
    this.#prng = cluster.prng.fork()
    this.#wanted = wanted
  }

  start(): void {
    if (this.#incarnation !== null) return
    const { scheduler } = this.#cluster
    const disk: MemoryDisk = new MemoryDisk({
      files: this.files,
      prng: this.#prng.fork(),
      schedule: (_operation, _stallMs, task) =>
        scheduler.after(this.#prng.float(), () => {
          if (incarnation.isOver) return
          this.steps++
          task()
        }),
    })
    const incarnation = { disk, isOver: false }
    this.#incarnation = incarnation
    this.#join(disk, () => incarnation.isOver).catch(error => {
      if (incarnation.isOver) return
      if (error instanceof TidelogError && error.code === 'CONFIG') this.refusal = error.message
      else this.#cluster.broken('no start', `a joining node: ${formatError(error)}`)
    })
  }

  losePower(): void {
    if (this.#incarnation === null) return
    this.#incarnation.isOver = true
    this.#incarnation.disk.losePower()
    this.#incarnation = null
    this.identity = null
  }

  async #join(disk: MemoryDisk, isStopped: () => boolean): Promise<void> {
    const random = { bytes: (length: number) => this.#prng.bytes(length) }
    let identity = await loadIdentity(disk)
    if (identity === null) {
      const diskId = await joiningDiskId(disk, random)
      const clock = this.#cluster.scheduler.clock(() => !isStopped())
      const admitted = await untilAdmitted({ clock, contacts: [() => this.#ask(diskId)], onWait: () => {}, isStopped })
      if (admitted !== null) identity = await saveAdmission(disk, random, diskId, admitted)
    }
    if (!isStopped()) this.identity = identity
  }

  /** Sends the join request to a random node, as if the `--join` address were a load balancer. */
  async #ask(diskId: DiskId): Promise<ContactResponse> {
    const cluster = this.#cluster
    const travel = async () => {
      await cluster.sleep(this.#prng.float())
      this.steps++
      return null
    }
    this.asked = this.#prng.pick(cluster.nodeIds)
    const { incarnation } = cluster.machine(this.asked)
    await travel()
    if (incarnation?.engine == null || incarnation.known === null || incarnation.isOver) return silent
    const { engine, known } = incarnation
    const admitter = { node: engine.node, clusterId: engine.identity.clusterId, known: () => known.all }
    const deciding = admit(admitter, { diskId, wanted: this.#wanted, dialBack: travel })
    const response = await Promise.race([deciding, cluster.sleep(responseMsMax).then(() => silent)])
    if (response.is === 'admitted') this.granted.add(response.nodeId)
    await travel()
    return incarnation.isOver ? silent : response
  }
}
