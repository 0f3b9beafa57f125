/** Opens the server of an embedded broker, and connects it to the features for tests. */
import { TidelogError } from '../base/errors.ts'
import type { NodeId } from '../base/ids.ts'
import type { Call, Verdict } from '../broker/request/intercept.ts'
import { randomId } from '../cluster/identity.ts'
import type { CalendarFollower } from '../io/calendar.ts'
import type { Clock } from '../io/clock.ts'
import type { Disk } from '../io/disk.ts'
import { nodeClock } from '../platform/clock.ts'
import { nodeRandom } from '../platform/random.ts'
import { type EnterCluster, enterCluster } from '../server/cluster.ts'
import { makeDataDir } from '../server/data-dir/data-dir.ts'
import { openLog as openServerLog } from '../server/logging/log.ts'
import type { QueueCall } from '../server/net/queue-call.ts'
import { Server } from '../server/server.ts'
import type { Reopening } from '../server/stateless.ts'
import { RequestRecorder } from './calls.ts'
import type { TestClock } from './clock.ts'
import { ConsumerStarts } from './consumer-starts.ts'
import { FatalErrorState } from './fatal-error.ts'
import { Faults } from './faults.ts'
import { PausableRequestGate } from './gate.ts'
import { KeptGroups } from './kept-groups.ts'
import { KeptProducers } from './kept-producers.ts'
import { KeptQueues } from './kept-queues.ts'
import type { CheckedOptions } from './options.ts'
import { directoryStorage, type EmbeddedStorage, memoryStorage } from './storage.ts'
import type { MovableTime } from './time/movable-time.ts'

/** The dependencies that make a broker a node of an in-process cluster (`cluster.ts`). */
export interface Member {
  readonly disk: Disk
  readonly clock: Clock
  readonly testClock: TestClock
  readonly starts: ConsumerStarts
  /** The running brokers that reach this one, if they have a majority. Otherwise empty. */
  readonly majority: () => readonly NodeId[]
  /** The brokers that serve on the side of the majority. */
  readonly serving: () => readonly Server[]
  readonly enterCluster: EnterCluster
  /** Aborts the broker's start before it has begun to serve. */
  readonly signal: AbortSignal
  readonly reopening: Reopening
}

/** Sees the requests that no injected fault has taken, and may change how they are handled. */
export interface Observer {
  meet(call: Call): Verdict | null
  /** Must call `work`. */
  passQueueCall?<T>(work: () => Promise<T>, call: QueueCall<T>): Promise<T>
}

export interface BrokerParts {
  readonly server: Server
  readonly place: EmbeddedStorage
  readonly gate: PausableRequestGate
  readonly recorder: RequestRecorder
  readonly faults: Faults
  readonly fate: FatalErrorState
  readonly keptGroups: KeptGroups
  readonly keptProducers: KeptProducers
  readonly keptQueues: KeptQueues
  readonly starts: ConsumerStarts
  readonly observers: Set<Observer>
  readonly passQueueCall: NonNullable<Observer['passQueueCall']>
  readonly time: MovableTime | null
  readonly followers: ReadonlySet<CalendarFollower>
}

/** The principal of the embedding program's own calls. */
export const principal = 'embedded'

export async function openParts(
  options: CheckedOptions,
  onFatal: (error: Error) => void,
  member?: Member,
): Promise<BrokerParts> {
  const { dir, time, memoryBytesMax, callsMax, logLevel, settings, sizes } = options
  // The directory must exist before its disk is inspected.
  if (dir !== null) await makeDataDir(dir)
  const nodeId = settings.nodeId?.nodeId
  const place =
    dir === null ? memoryStorage(memoryBytesMax, nodeRandom, nodeId) : directoryStorage(dir, nodeRandom, nodeId)
  // The server gives its id only to a directory or a stateless node.
  if (nodeId !== undefined && dir === null && settings.isStateless !== true) await place.clear(randomId(nodeRandom))
  const recorder = new RequestRecorder(callsMax, nodeClock.nowMs)
  const opened: { server: Server | null; gate: PausableRequestGate | null } = { server: null, gate: null }
  const gate = () => opened.gate as PausableRequestGate
  const keptGroups = new KeptGroups()
  const keptProducers = new KeptProducers()
  const forgetConnections = () => {
    keptGroups.forgetConnections()
    keptProducers.forgetConnections()
  }
  const keptQueues: KeptQueues = new KeptQueues({
    gate,
    storage: () => server.engine,
    gateway: () => server.broker.ownGateway(principal),
  })
  const faults = new Faults(nodeClock, () => {
    forgetConnections()
    opened.server?.dropConnections()
  })
  const starts = member?.starts ?? new ConsumerStarts()
  const observers = new Set<Observer>()
  const passQueueCall: BrokerParts['passQueueCall'] = (work, call) => {
    // A waiting take outlives a reset, and may then have another observer.
    const observer = () => observers.values().find(one => one.passQueueCall !== undefined)
    return keptQueues.pass(() => observer()?.passQueueCall?.(work, call) ?? work(), call)
  }
  const decide = (call: Call, fault: Verdict | null) => {
    let verdict = fault
    for (const observer of observers) verdict ??= observer.meet(call)
    if (verdict?.do === 'drop' || verdict?.do === 'lose') forgetConnections()
    return verdict
  }
  const failed = new AbortController()
  const fate = new FatalErrorState(error => {
    // Rejects a start that is still waiting for other brokers.
    failed.abort(error)
    onFatal(error)
  })
  const machine = member?.clock ?? nodeClock
  const followers = new Set<CalendarFollower>()
  const server = await Server.open({
    settings,
    log: await openServerLog(logLevel, false),
    onFatal: error => fate.met(error),
    host: {
      disk: member?.disk ?? (dir === null ? place.disk : null),
      clock: time?.clockOf(machine, followers) ?? machine,
      enterCluster: member?.enterCluster ?? enterCluster,
      peersUseSockets: false,
      // No native add-ons: an embedded broker may be closed while clients read, and must not run a C compiler to
      // build them.
      usesAddOns: false,
      hostsWorkers: member === undefined && dir !== null,
      sizes,
      interceptQueueCall: (action, topicOf) => faults.meetQueueCall(action, topicOf),
      service: broker => {
        opened.gate = new PausableRequestGate(nodeClock, broker)
        return opened.gate
      },
      pass: (work, describe) => {
        const call = opened.server === null ? null : describe?.()
        return call == null ? gate().pass(work) : passQueueCall(work, call)
      },
    },
    signal: member === undefined ? failed.signal : AbortSignal.any([failed.signal, member.signal]),
    reopening: member?.reopening ?? {
      discard: null,
      onDiscard: () => fate.met(new TidelogError('CONFIG', 'Another process has taken over the store of this broker.')),
    },
    intercept: call => {
      recorder.note(call)
      keptGroups.note(call)
      keptProducers.note(call)
      starts.note(call)
      const fault = faults.meet(call, rest => decide(rest, null))
      return fault instanceof Promise ? fault.then(met => decide(call, met)) : decide(call, fault)
    },
  })
  opened.server = server
  const kept = { keptGroups, keptProducers, keptQueues }
  return {
    server,
    place,
    gate: gate(),
    recorder,
    faults,
    fate,
    ...kept,
    starts,
    observers,
    passQueueCall,
    time,
    followers,
  }
}
