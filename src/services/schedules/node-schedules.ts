/**
 * Assembles a node's parts for schedules, and routes their requests: by a direct call on a standalone node, and through
 * the forwarder in a cluster, which waits while a leader moves. docs/internals/queues.md has the overview.
 */
import { isClosed } from '../../base/errors.ts'
import type { NodeId } from '../../base/ids.ts'
import { type Failure, failure } from '../../broker/queues/api.ts'
import type { Subsystem } from '../../broker/request/handler.ts'
import { internalHandler } from '../../broker/request/handler.ts'
import { schedulesTopicName } from '../../cluster/commands.ts'
import type { ClusterNote } from '../../engine/api/cluster-findings.ts'
import { isFatal, isUndecided } from '../../engine/api/faults.ts'
import type { RequestForwarder } from '../../engine/api/forward.ts'
import type { Compute } from '../../io/compute.ts'
import type { Api } from '../../wire/api-keys.ts'
import { kafkaErrorName } from '../../wire/kafka-errors.ts'
import type { Body, Draft } from '../../wire/messages/schema.ts'
import { coordinatorMoved, leaderMoved } from '../../wire/moved-errors.ts'
import type { Schedules } from './api.ts'
import { ScheduleCoordinator, type ScheduleCoordinatorDeps } from './coordinator.ts'
import { appendTickApi, changeScheduleApi, readSchedulesApi, requestFailed, type TickRequest } from './messages.ts'
import { type ScheduleCaller, ScheduleService, type ScheduleServiceDeps } from './service.ts'
import { TickAppender } from './tick-appender.ts'

export interface ScheduleSubsystemDeps extends Omit<ScheduleCoordinatorDeps, 'appendTick' | 'fail'> {
  readonly compute: Compute
  /** Null on a standalone node. */
  readonly forwarder: RequestForwarder | null
  /** Called on an unexpected error, which indicates a bug. */
  readonly onFault: (error: unknown) => void
  readonly onFatal: (error: unknown) => void
}

/** Longer than a coordinator or a leader takes to respond that it has timed out. */
const waitMs = 12_000
const none = -1 as NodeId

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
  readonly #deps: ScheduleSubsystemDeps
  readonly #service: ScheduleServiceDeps

  constructor(deps: ScheduleSubsystemDeps) {
    const { storage, clock } = deps
    this.#deps = deps
    this.appender = new TickAppender(storage, clock, deps.compute)
    this.coordinator = new ScheduleCoordinator({
      ...deps,
      appendTick: request => this.#appendTick(request),
      fail: error => this.#report(error),
    })
    // If the topic does not exist, the request goes to this node, which creates it.
    const coordinator = () => storage.topicByName(schedulesTopicName)?.partitions[0]?.leader ?? storage.nodeId
    this.#service = {
      storage,
      clock,
      change: request => this.#ask(coordinator, changeScheduleApi, request) ?? this.coordinator.change(request),
      list: topic => this.#ask(coordinator, readSchedulesApi, { topic }) ?? this.coordinator.list(topic),
      failed: error => {
        const failed = this.#report(error)
        if (isFatal(error)) throw error
        return failed
      },
    }
    storage.health.addNotes(() => this.#notes())
  }

  serviceFor(caller: ScheduleCaller): Schedules {
    return new ScheduleService(this.#service, caller)
  }

  close(): Promise<void> {
    return this.coordinator.close()
  }

  #appendTick(request: TickRequest) {
    const leader = () => this.#deps.storage.topicById(request.topicId)?.partitions[request.partition]?.leader ?? none
    return this.#ask(leader, appendTickApi, request) ?? this.appender.append(request)
  }

  /** Returns undefined on a standalone node. */
  #ask<A extends Api>(leader: () => NodeId, api: A, body: Draft<A['request']>) {
    const hasMoved = (response: Body<A['response']>) => {
      const error = kafkaErrorName((response as { errorCode: number }).errorCode)
      return coordinatorMoved.has(error) || leaderMoved.has(error)
    }
    return this.#deps.forwarder?.ask({ api, body: () => body, leader, hasMoved, waitMs })
  }

  /** The note names no topic, because its reader may not be allowed to see them all. */
  #notes(): readonly ClusterNote[] {
    const count = this.coordinator.stuckCount()
    if (count === 0) return []
    const which = count === 1 ? '1 schedule cannot add its job' : `${count} schedules cannot add their jobs`
    const message = `${which}. The broker keeps trying; 'tidelog queue schedules' shows each cause`
    return [{ code: 'SCHEDULES_STUCK', message }]
  }

  /** Reports an exception, and returns the failure to give to the caller. */
  #report(error: unknown): Failure {
    if (isClosed(error)) return failure('BROKER_NOT_AVAILABLE', 'The broker is stopping.')
    if (isUndecided(error)) return failure('REQUEST_TIMED_OUT', error.message)
    if (isFatal(error)) this.#deps.onFatal(error)
    else this.#deps.onFault(error)
    return failure('UNKNOWN_SERVER_ERROR', 'The request about schedules failed.')
  }
}
