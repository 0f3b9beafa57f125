/** Implements the `Schedules` API for one client: checks the client's ACLs and input, and asks the coordinator. */

import type { AccessRule } from '../../../broker/access/api-permissions.ts'
import { accessRules, topicRules } from '../../../broker/access/api-permissions.ts'
import type { AuditEvent } from '../../../broker/audit/events.ts'
import { schedulesTopicName } from '../../../cluster/commands.ts'
import type { Done, Refused } from '../../../engine/api/refusals.ts'
import { failure } from '../../../engine/api/refusals.ts'
import type { Storage, Topic } from '../../../engine/api/storage.ts'
import { NamedSchemas } from '../../../engine/partition/schema-ids.ts'
import type { Clock } from '../../../io/clock.ts'
import type { Compute } from '../../../io/compute.ts'
import { type KafkaErrorName, kafkaErrorName } from '../../../wire/kafka-errors.ts'
import { refuseQueueGroup } from '../model/group-ids.ts'
import { admitJobOptions, withJobOptions } from '../model/job-options.ts'
import { type ScheduledJob, type Schedules, scheduleHeader, type Timing, tickHeader } from './api.ts'
import { noCoordinator } from './coordinator.ts'
import { type ChangeRequest, type ChangeResponse, type ListResponse, unpackSchedule } from './messages.ts'
import { parseTiming } from './timing.ts'

export interface ScheduleServiceDeps {
  readonly storage: Storage
  readonly clock: Clock
  readonly compute: Compute
  /** These two ask the coordinator, and resolve with null if it does not respond. */
  change(request: ChangeRequest): Promise<ChangeResponse | null>
  list(topic: string | null): Promise<ListResponse | null>
  /** Converts an exception to the failure to report. Rethrows fatal errors. */
  failed(error: unknown): Refused
}

/** The client on whose behalf the service acts. */
export interface ScheduleCaller {
  /** Returns the authorization error, or null if the client has the permission. */
  refusal(rule: AccessRule, name: string): Refused | null
  permits(rule: AccessRule, name: string): boolean
  audit(event: AuditEvent, error: KafkaErrorName): void
  /** Authorizes and looks up a topic, including one that another node has just created. */
  authorized(rule: AccessRule, name: string): Done<{ readonly topic: Topic }> | Promise<Done<{ readonly topic: Topic }>>
}

const nameBytesMax = 256
const jobBytesMax = 64 << 10
/** Upper bounds on what a header, and a batch with the broker's two headers, add to their content. */
const headerOverheadBytes = 10
const batchOverheadBytes = 180

const invalid = (message: string) => failure('INVALID_REQUEST', message)

export class ScheduleService implements Schedules {
  readonly #deps: ScheduleServiceDeps
  readonly #caller: ScheduleCaller

  constructor(deps: ScheduleServiceDeps, caller: ScheduleCaller) {
    this.#deps = deps
    this.#caller = caller
  }

  set(
    topic: string,
    name: string,
    timing: Timing,
    job: ScheduledJob,
    setBy: string | null = null,
  ): ReturnType<Schedules['set']> {
    return this.#set(topic, name, timing, job, setBy).catch(this.#deps.failed)
  }

  remove(topic: string, name: string): ReturnType<Schedules['remove']> {
    return this.#remove(topic, name).catch(this.#deps.failed)
  }

  list(topic?: string): ReturnType<Schedules['list']> {
    return this.#list(topic).catch(this.#deps.failed)
  }

  async #set(
    topicName: string,
    name: string,
    given: Timing,
    givenJob: ScheduledJob,
    setBy: string | null,
  ): ReturnType<Schedules['set']> {
    const { storage, clock } = this.#deps
    const found = await this.#caller.authorized(accessRules.produce, topicName)
    if (found.error !== 'NONE') return found
    const timing = parseTiming(given, clock.nowMs())
    if (typeof timing === 'string') return invalid(timing)
    const { skipWhileUnfinishedIn = null } = given
    const job = withJobOptions(givenJob)
    const refusal =
      refuseName(name) ??
      refuseJob(job, name, found.topic) ??
      this.#refuseGroup(skipWhileUnfinishedIn) ??
      (await this.#refuseSchemas(job, found.topic)) ??
      (await admitJobOptions(storage, found.topic, [job]))
    if (refusal !== null) return refusal
    const { key = null, value, headers = [] } = job
    const definition = {
      ...timing,
      everyMs: timing.everyMs ?? 0,
      skipWhileUnfinishedIn,
      setBy,
      job: { key, value, headers: headers.map(([key, value]) => ({ key, value })) },
    }
    const response = await this.#deps.change({ topicId: found.topic.id, name, definition })
    this.#caller.audit({ event: 'schedule set', topic: topicName, schedule: name }, errorOf(response))
    return response?.errorCode === 0 ? { error: 'NONE', nextMs: response.nextMs } : failureOf(response)
  }

  async #refuseSchemas({ key = null, value, headers = [] }: ScheduledJob, topic: Topic): Promise<Refused | null> {
    const rules = topic.settings.schemaValidation
    if (rules === null) return null
    const { storage, clock, compute } = this.#deps
    const record = { key, value, headers: headers.map(([key, value]) => ({ key, value })) }
    const registry = () => storage.metadata.current!.registry
    const lookup = { topic: topic.name, clock, compute, registry, catchUp: () => storage.catchUp() }
    const refusal = await new NamedSchemas(rules).add(0, record).refusal(lookup)
    return refusal && failure(refusal.error, refusal.message)
  }

  /** Skipped ticks reveal the state of the group's queue. */
  #refuseGroup(groupId: unknown): Refused | null {
    if (typeof groupId === 'string') return refuseQueueGroup(this.#caller, accessRules.describeGroups, groupId)
    return groupId === null ? null : invalid('skipWhileUnfinishedIn must be the name of a group.')
  }

  async #remove(topicName: string, name: string): ReturnType<Schedules['remove']> {
    const found = await this.#caller.authorized(accessRules.produce, topicName)
    if (found.error !== 'NONE') return found
    const mayExist = refuseName(name) ?? (await this.#mayExist())
    if (mayExist !== true) return mayExist || { error: 'NONE', removed: false }
    const response = await this.#deps.change({ topicId: found.topic.id, name, definition: null })
    if (response?.errorCode !== 0 || response.existed)
      this.#caller.audit({ event: 'schedule removed', topic: topicName, schedule: name }, errorOf(response))
    return response?.errorCode === 0 ? { error: 'NONE', removed: response.existed } : failureOf(response)
  }

  async #list(topicName: string | undefined): ReturnType<Schedules['list']> {
    const found = topicName === undefined ? null : await this.#caller.authorized(topicRules.describe, topicName)
    if (found !== null && found.error !== 'NONE') return found
    const mayExist = await this.#mayExist()
    if (mayExist !== true) return mayExist || { error: 'NONE', schedules: [] }
    const response = await this.#deps.list(topicName ?? null)
    if (response?.errorCode !== 0) return failureOf(response)
    const visible = response.schedules.filter(({ topic }) => this.#caller.permits(topicRules.describe, topic))
    const schedules = visible.map(unpackSchedule).sort((a, b) => compare(a.topic, b.topic) || compare(a.name, b.name))
    return { error: 'NONE', schedules }
  }

  /** False if no schedule was ever set. */
  async #mayExist(): Promise<boolean | Refused> {
    const { storage } = this.#deps
    const isInUse = () => storage.topicByName(schedulesTopicName) !== undefined
    return isInUse() || ((await storage.catchUp()) ? isInUse() : noCoordinator)
  }
}

function refuseName(name: unknown): Refused | null {
  const isText = typeof name === 'string' && name.isWellFormed() && /^\P{Cc}+$/u.test(name)
  if (isText && Buffer.byteLength(name) <= nameBytesMax) return null
  return invalid(`The name of a schedule has 1 to ${nameBytesMax} bytes, and no control characters.`)
}

function refuseJob({ key, value, headers = [] }: ScheduledJob, name: string, topic: Topic): Refused | null {
  const { maxMessageBytes, segmentBytes, compacts } = topic.settings
  let bytes = (key?.length ?? 0) + (value?.length ?? 0)
  for (const [header, content] of headers) {
    if (header === scheduleHeader || header === tickHeader) return invalid(`The broker sets the header ${header}.`)
    bytes += headerOverheadBytes + Buffer.byteLength(header) + (content?.length ?? 0)
  }
  if (bytes > jobBytesMax)
    return failure('MESSAGE_TOO_LARGE', `The job has ${bytes} bytes, and that of a schedule at most ${jobBytesMax}.`)
  if (bytes + Buffer.byteLength(name) + batchOverheadBytes > Math.min(maxMessageBytes, segmentBytes))
    return failure('MESSAGE_TOO_LARGE', `A job of ${bytes} bytes exceeds max.message.bytes of ${topic.name}.`)
  return compacts && key == null ? invalid(`The topic ${topic.name} is compacted, so a job needs a key.`) : null
}

function failureOf(response: { readonly errorCode: number; readonly message: string } | null): Refused {
  return response === null ? noCoordinator : failure(kafkaErrorName(response.errorCode), response.message)
}

const errorOf = (response: ChangeResponse | null) =>
  response === null ? 'REQUEST_TIMED_OUT' : kafkaErrorName(response.errorCode)

const compare = (a: string, b: string) => Number(a > b) - Number(a < b)
