/** Assembles a node's parts for schedules, and routes their requests. docs/internals/queues.md has the overview. */
import type { Subsystem } from '../../../broker/request/handler.ts'
import { internalHandler } from '../../../broker/request/handler.ts'
import { schedulesTopicName } from '../../../cluster/commands.ts'
import type { RequestForwarder } from '../../../engine/api/forward.ts'
import { hasErrorAmong } from '../../../engine/api/forward.ts'
import type { FaultHooks } from '../../../engine/api/refusals.ts'
import { refusalFor, refusalUnlessFatal } from '../../../engine/api/refusals.ts'
import type { Compute } from '../../../io/compute.ts'
import type { ClusterNote } from '../../../wire/internal/cluster-findings.ts'
import { coordinatorMoved, leaderMoved } from '../../../wire/kafka-errors.ts'
import type { Schedules } from './api.ts'
import { ScheduleCoordinator, type ScheduleCoordinatorDeps } from './coordinator.ts'
import { appendTickApi, changeScheduleApi, readSchedulesApi, requestFailed } from './messages.ts'
import { type ScheduleCaller, ScheduleService, type ScheduleServiceDeps } from './service.ts'
import { TickAppender } from './tick-appender.ts'

export interface ScheduleSubsystemDeps extends Omit<ScheduleCoordinatorDeps, 'appendTick' | 'fail'>, FaultHooks {
  readonly compute: Compute
  readonly forwarder: RequestForwarder
}

/** Longer than a coordinator or a leader takes to respond that it has timed out. */
const waitMs = 12_000
const route = {
  direct: 'when standalone',
  waitMs,
  hasMoved: hasErrorAmong(new Set([...coordinatorMoved, ...leaderMoved])),
} as const

export class ScheduleSubsystem implements Subsystem {
  readonly coordinator: ScheduleCoordinator
  readonly appender: TickAppender
  readonly handlers = [
    internalHandler(
      changeScheduleApi,
      request => this.coordinator.change(request),
      error => ({ ...requestFailed(error), nextMs: -1 }),
    ),
    internalHandler(readSchedulesApi, ({ topic }) => this.coordinator.list(topic), requestFailed),
    internalHandler(appendTickApi, request => this.appender.append(request), requestFailed),
  ]
  readonly #service: ScheduleServiceDeps

  constructor(deps: ScheduleSubsystemDeps) {
    const { storage, clock, forwarder } = deps
    this.appender = new TickAppender(storage, clock, deps.compute)
    this.coordinator = new ScheduleCoordinator({
      ...deps,
      appendTick: request => forwarder.askLeader(request.topicId, request.partition, appendTickApi, request, route),
      fail: error => refusalFor(error, 'schedules', deps),
    })
    // If the topic does not exist, the request goes to this node, which creates it.
    const coordinator = () => storage.topicByName(schedulesTopicName)?.partitions[0]?.leader ?? storage.nodeId
    this.#service = {
      storage,
      clock,
      compute: deps.compute,
      change: request => forwarder.route(coordinator, changeScheduleApi, request, route),
      list: topic => forwarder.route(coordinator, readSchedulesApi, { topic }, route),
      failed: error => refusalUnlessFatal(error, 'schedules', deps),
    }
    storage.health.addNotes(() => this.#notes())
  }

  serviceFor(caller: ScheduleCaller): Schedules {
    return new ScheduleService(this.#service, caller)
  }

  close(): Promise<void> {
    return this.coordinator.close()
  }

  /** The note names no topic, because its reader may not be allowed to see them all. */
  #notes(): readonly ClusterNote[] {
    const stuck = this.coordinator.stuckCount()
    const paused = this.coordinator.pausedCount()
    const failing = stuck === 1 ? '1 schedule cannot add its job' : `${stuck} schedules cannot add their jobs`
    const pausing = paused === 1 ? '1 schedule is paused, because its' : `${paused} schedules are paused, because their`
    const messages = [
      stuck > 0 && `${failing}. The broker keeps trying; 'tidelog queue schedules' shows each cause`,
      paused > 0 && `${pausing} user was deleted; 'tidelog queue schedules' shows which to set again or remove`,
    ]
    return messages.flatMap(message => (message ? { code: 'SCHEDULES_STUCK', message } : []))
  }
}
